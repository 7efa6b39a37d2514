/** `--state-dir` and `--data-dir` are one option as flags, and stay separate everywhere else. */
import type { Command } from "commander";
import { afterEach, describe, expect, test, vi } from "vitest";
import { createProgram } from "../../../src/cli/main.ts";
import { applyConfigFile } from "../../../src/cli/options/config.ts";

// `serve` installs signal handlers before its action runs
vi.spyOn(process, "on").mockReturnValue(process);
afterEach(() => void vi.unstubAllEnvs());

/** Parses a command line, without running its action. */
async function parse(name: string, args: readonly string[]): Promise<Command> {
  const program = await createProgram();
  let command = program;
  for (const word of name.split(" ")) {
    command = command.commands.find((each) => each.name() === word) ?? command;
  }
  command.action(() => undefined);
  await program.parseAsync([...name.split(" "), ...args], { from: "user" });
  return command;
}

describe.each([
  ["serve file", [], "stateDir", "state"],
  ["init", [], "stateDir", "state"],
  ["serve paxos", [], "dataDir", "data"],
  ["cluster", [], "dataDir", "data"],
  ["doctor", [], "dataDir", "data"],
  ["export", ["out"], "dataDir", "data"],
  ["import", ["in"], "dataDir", "data"],
  ["recover", [], "dataDir", "data"],
  ["set-addresses", ["--peers", "1=a:1"], "dataDir", "data"],
  ["seq list", [], "dataDir", undefined],
  ["tables list", [], "dataDir", undefined],
])("%s", (name, required, field, fromEnvironment) => {
  const directory = async (...args: readonly string[]): Promise<unknown> =>
    (await parse(name, [...required, ...args])).opts()[field];

  test("either flag takes precedence over its own variable, and the other is not read", async () => {
    vi.stubEnv("TSORACLE_STATE_DIR", "state");
    vi.stubEnv("TSORACLE_DATA_DIR", "data");
    expect(await directory()).toBe(fromEnvironment);
    expect(await directory("--state-dir", "a")).toBe("a");
    expect(await directory("--data-dir", "a")).toBe("a");
  });

  test("both flags must name the same directory", async () => {
    expect(await directory("--state-dir", "./a/", "--data-dir", "a")).toBe("a");
    await expect(directory("--state-dir", "a", "--data-dir", "b")).rejects.toMatchObject({
      exitCode: 2,
    });
  });
});

test.each([
  ["serve file", "state-dir", "data-dir", "stateDir"],
  ["serve paxos", "data-dir", "state-dir", "dataDir"],
])("the configuration file of %s has only the key %s", async (name, own, other, field) => {
  const apply = async (key: string, args: readonly string[] = []): Promise<unknown> => {
    const command = await parse(name, args);
    await applyConfigFile(command, "f.json", async () => Buffer.from(`{ "${key}": "file" }`));
    return command.opts()[field];
  };
  expect(await apply(own)).toBe("file");
  expect(await apply(own, [`--${other}`, "flag"])).toBe("flag");
  await expect(apply(other)).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringContaining(`use "${own}"`),
  });
});
