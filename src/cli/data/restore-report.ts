/** Prints the report of `import` or `recover` on one screen. */
import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { escapeControls } from "../../lib/base/control-codes.ts";
import { PRIVATE_FILE_MODE } from "../../lib/disk/modes.ts";
import type { RestoreReport } from "../../recovery/report.ts";
import type { Reporter } from "../../recovery/reporter.ts";
import { fitOnScreen, formatInFull, type Sections } from "../../recovery/screen.ts";
import { print } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";

/**
 * Runs a restore, whose notes join the warnings of its report. Without a report as text, they go to
 * stderr.
 * @param restore returns `undefined` if it has printed its own result
 */
export async function reportRestore(
  flags: { readonly json?: boolean | undefined },
  restore: (reporter: Reporter) => Promise<RestoreReport | undefined>,
): Promise<void> {
  const notes: string[] = [];
  try {
    const report = await restore({ ...stderrReporter, note: (line) => void notes.push(line) });
    if (report === undefined) return;
    if (flags.json === true) return await print(flags, report.value, []);
    const added = notes.splice(0).map((note) => note.replace(/^(?:note|warning): /, ""));
    const { sections } = report;
    await print(
      flags,
      {},
      await layOut({ ...sections, warnings: added.concat(sections.warnings) }),
    );
  } finally {
    for (const note of notes) stderrReporter.note(note);
  }
}

/**
 * Saves a report that does not fit, because a restore cannot always be repeated with `--json`. If
 * that fails, it returns the whole report.
 */
async function layOut(sections: Sections): Promise<readonly string[]> {
  const file = join(tmpdir(), `tsoracle-report-${randomUUID().slice(0, 8)}.txt`);
  const screen = fitOnScreen(sections, `see ${file}, or use --json`);
  if (screen.isWhole) return screen.lines;
  const lines = formatInFull(sections);
  return (await save(file, lines)) ? screen.lines : lines;
}

function save(file: string, lines: readonly string[]): Promise<boolean> {
  const text = lines.map((line) => `${escapeControls(line)}\n`).join("");
  return writeFile(file, text, { flag: "wx", mode: PRIVATE_FILE_MODE }).then(
    () => true,
    () => false,
  );
}
