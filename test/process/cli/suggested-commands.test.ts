/** Suggested commands are given to real shells, with awkward values. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, expect, test } from "vitest";
import { quoteForShell } from "../../../src/lib/base/shell.ts";
import { COMMAND, Processes } from "../../support/processes/server-process.ts";
import { property } from "../../support/property.ts";

const processes = new Processes();
afterEach(() => processes.end());

const word = fc.oneof(
  fc.string({
    unit: fc.constantFrom(..."ab0c:\\ é'\"$`!~-=#%*?[]{},;&|<>()\n\t\r\u001b\u009b\u202e"),
  }),
  // The first three are patterns that match the folder `src`.
  fc.constantFrom("sr[c]", "sr?", "sr*", "", "~", "~/a", "{a,b}", "C:\\new data\\1", "\\\\a\\b\\"),
);

property(
  "a shell reads each quoted word back, and no quoted word has a control code",
  fc.property(fc.array(word, { minLength: 1, maxLength: 20 }), (words) => {
    for (const shell of ["sh", "bash"]) {
      // Older releases of dash have no way to write a final line feed on one line.
      const given = shell === "sh" ? words.map((each) => each.replace(/\n+$/, "")) : words;
      const line = `printf '%s\\0' ${given.map(quoteForShell).join(" ")}`;
      expect(line).not.toMatch(/[\p{Cc}\u202e]/u);
      const printed = execFileSync(shell, ["-c", line], { encoding: "utf8" });
      expect(printed.split("\0").slice(0, -1)).toEqual(given);
    }
  }),
);

test("a Windows path gets the quotes that cmd.exe understands", () => {
  expect(quoteForShell("C:\\Program Files (x86)\\data")).toBe('"C:\\Program Files (x86)\\data"');
});

function paste(command: string | undefined, cwd: string) {
  const tsoracle = `tsoracle() { "$NODE" "$COMMAND" "$@"; }`;
  const env = { NODE: process.execPath, COMMAND };
  return processes.run(["-c", `${tsoracle}; ${command ?? "false"}`], { program: "sh", cwd, env });
}

const NAMES = ["-it's $HOME; [a] *", "~ new\nline \u001b[2J"];

test.each(NAMES)("the command that initialises the directory %j works", async (name) => {
  const cwd = processes.directory();
  const args = ["serve", "file", "--listen", "127.0.0.1:0", "--state-dir", name];
  const { stderr } = await processes.run(args, { cwd });
  const command = /`(tsoracle init .*?)`/.exec(stderr)?.[1];
  expect(await paste(command, cwd), stderr).toMatchObject({ code: 0 });
  await processes.start(args, { cwd }).serving();
});

test.each(NAMES)("the command that imports the receipt %j works", async (name) => {
  const cwd = processes.directory();
  const { address } = await processes.serve(processes.directory());
  const { stdout } = await processes.run(
    ["takeover", "--from", address, "--no-sequences", "--callers-are-stopped", "--receipt", name],
    { cwd },
  );
  const command = /^2\. (tsoracle import .*)$/m.exec(stdout)?.[1];
  expect(await paste(command, cwd), stdout).toMatchObject({ code: 0 });
  expect(existsSync(join(cwd, "NEW-DIRECTORY"))).toBe(true);
});
