/**
 * A TypeDoc plugin that puts re-exported names in a separate category. If a category contains a
 * re-export, typedoc-plugin-markdown omits all its other names from the entry point's page.
 */
import { Comment, CommentTag, Converter, ReflectionKind } from "typedoc";

export function load(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const reference of project.getReflectionsByKind(ReflectionKind.Reference)) {
      reference.comment ??= new Comment();
      reference.comment.blockTags.push(
        new CommentTag("@category", [{ kind: "text", text: "Re-exports" }]),
      );
    }
  });
}
