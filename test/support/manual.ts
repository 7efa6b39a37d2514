/** Reads the Markdown pages of the manual: their links, anchors and TypeScript samples. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import Slugger from "github-slugger";
import { marked, type Token } from "marked";

export const ROOT = fileURLToPath(new URL("../../", import.meta.url));

/** Reads a file of the repository. A Markdown page is unwrapped, so no test depends on its wrapping. */
export function readFile(path: string): string {
  return unwrapPage(path, readFileSync(join(ROOT, path), "utf8"));
}

/** Puts each paragraph and list item on one line, if `path` names a Markdown page. */
export function unwrapPage(path: string, text: string): string {
  if (!path.endsWith(".md")) return text;
  let page = text;
  for (const token of blocksOf(marked.lexer(text))) {
    if (token.type !== "paragraph" && token.type !== "text") continue;
    const lines: string[] = token.text.trim().split(/ *\n */);
    if (lines.length === 1) continue;
    // The lexer has removed the indentation of a list item and the markers of a quotation.
    const wrapped = lines.map((line) => line.replace(/\W/g, "\\$&")).join(" *\n[ >]*");
    page = page.replace(new RegExp(wrapped), () => lines.join(" "));
  }
  return page;
}

const PROGRAM = /^(npm|npx|node|tsx|vitest|tsoracle|yarn|pnpm|git|curl|docker|helm)\s/;

const pagesIn = (folder: string): string[] =>
  readdirSync(join(ROOT, folder))
    .filter((name) => name.endsWith(".md"))
    .map((name) => join(folder, name));

/** The pages of the five sections, as paths from the repository root. */
export const SECTION_PAGES = ["getting-started", "guides", "operations", "reference", "internals"]
  .map((section) => `docs/${section}`)
  .flatMap(pagesIn);

/** The index of the examples, and the READMEs in their folders. */
export const EXAMPLE_PAGES = readdirSync(join(ROOT, "examples"), {
  recursive: true,
  encoding: "utf8",
})
  .filter((path) => path.endsWith(".md"))
  .map((path) => join("examples", path));

/** Every page of the repository. */
export const PAGES = [
  ...[".", "docs", "deploy"].flatMap(pagesIn),
  ...EXAMPLE_PAGES,
  ...SECTION_PAGES,
];

/** Returns the targets of all links and images. */
export function findLinks(markdown: string): string[] {
  const links: string[] = [];
  void marked.walkTokens(marked.lexer(markdown), (token) => {
    if (token.type === "link" || token.type === "image") links.push(token.href);
  });
  return links;
}

/** Returns the anchors that GitHub and the site give to the headings. */
export function findAnchors(markdown: string): string[] {
  const slugger = new Slugger();
  return blocksOf(marked.lexer(markdown)).flatMap((token) =>
    token.type === "heading" ? [slugger.slug(token.text)] : [],
  );
}

/** Returns the lines of the shell blocks, and the code spans that start with a program's name. */
export function findCommands(markdown: string): string[] {
  const commands: string[] = [];
  void marked.walkTokens(marked.lexer(markdown), (token) => {
    if (token.type === "code" && !/^(ts|text)$/.test(token.lang ?? "")) {
      commands.push(...token.text.split("\n").filter((line: string) => line !== ""));
    }
    if (token.type === "codespan" && PROGRAM.test(token.text)) commands.push(token.text);
  });
  return commands;
}

export interface Sample {
  /** A complete ES module. A fragment is wrapped in a function, after its hidden context. */
  readonly source: string;
  readonly isRunnable: boolean;
  /** The output that the page shows for it. */
  readonly output: string | undefined;
}

/** Returns the `ts` blocks of a page. CONTRIBUTING.md describes the conventions. */
export function findSamples(markdown: string): Sample[] {
  const blocks = blocksOf(marked.lexer(markdown));
  let context = "";
  return blocks.flatMap((token, index): Sample[] => {
    context = /^<!-- context\n(.*?)-->/s.exec(token.raw)?.[1] ?? context;
    if (token.type !== "code" || !/^(ts|typescript)\b/.test(token.lang ?? "")) return [];
    const [label, shown] = blocks.slice(index + 1);
    const isProgram = /^import /m.test(token.text);
    return [
      {
        source: isProgram ? token.text : `${context}\nasync function sample() {\n${token.text}\n}`,
        isRunnable: isProgram && !blocks[index - 1]?.raw.startsWith("<!-- not run: "),
        output: label?.raw.trim() === "Output:" && shown?.type === "code" ? shown.text : undefined,
      },
    ];
  });
}

/** Returns the output that the README in a folder of `examples` shows for its program. */
export function readShownOutput(folder: string): string {
  const page = `examples/${folder}/README.md`;
  const [, output] = /^Output:\n\n```text\n(.*?)^```/ms.exec(readFile(page)) ?? [];
  if (output === undefined) throw new Error(`${page} shows no output`);
  return output;
}

/** Flattens lists and quotations, so that a code block in a numbered step is found too. */
function blocksOf(tokens: readonly Token[]): Token[] {
  return tokens.flatMap((token) => {
    if (token.type === "list") return blocksOf(token.items);
    if (token.type === "list_item" || token.type === "blockquote") {
      return blocksOf(token.tokens ?? []);
    }
    return token.type === "space" ? [] : [token];
  });
}
