/** Prints the report of `import` or `recover` on one screen. */
import { randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { escapeControls } from "../../lib/base/control-codes.ts";
import { PRIVATE_FILE_MODE } from "../../lib/disk/modes.ts";
import type { RestoreReport } from "../../recovery/report.ts";
import { fitOnScreen, SCREEN_ROWS } from "../../recovery/screen.ts";
import { print } from "../io/print.ts";

/** The rows that are left for the note on how a list was read. */
const LIST_NOTE_ROWS = 2;

/**
 * Saves a report that does not fit, because a restore cannot always be repeated with `--json`. If
 * that fails, it prints the whole report.
 */
export async function printRestoreReport(
  flags: { readonly json?: boolean | undefined; readonly sequences?: string },
  { value, lines, sections }: RestoreReport,
): Promise<void> {
  if (flags.json === true) return print(flags, value, []);
  const file = join(tmpdir(), `tsoracle-report-${randomUUID().slice(0, 8)}.txt`);
  const rows = SCREEN_ROWS - (flags.sequences === undefined ? 0 : LIST_NOTE_ROWS);
  const screen = fitOnScreen(sections, `see ${file}, or use --json`, rows);
  const fits = screen.isWhole || (await save(file, lines));
  await print(flags, value, fits ? screen.lines : lines);
}

function save(file: string, lines: readonly string[]): Promise<boolean> {
  const text = lines.map((line) => `${escapeControls(line)}\n`).join("");
  return writeFile(file, text, { flag: "wx", mode: PRIVATE_FILE_MODE }).then(
    () => true,
    () => false,
  );
}
