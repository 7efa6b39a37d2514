/** A log whose reader is slow, stops reading, or goes away: the server answers all the same. */
import { execFileSync, spawnSync } from "node:child_process";
import {
  closeSync,
  constants,
  createReadStream,
  existsSync,
  openSync,
  readFileSync,
} from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, describe, expect, test, vi } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import {
  COMMAND,
  logLines,
  Processes,
  type Running,
} from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const restless = fileURLToPath(
  new URL("../../support/processes/programs/restless-leader.ts", import.meta.url),
);
const lastWords = fileURLToPath(
  new URL("../../support/processes/programs/last-words.ts", import.meta.url),
);

/** A pipe as `2>` gives it to a process. It is not read until `read`. */
class LogPipe {
  readonly path = join(processes.directory(), "log");
  readonly wrapper = ["sh", "-c", 'log=$1; shift; exec "$@" 2>"$log"', "sh", this.path];
  readonly #reader: number;
  text = "";

  constructor() {
    execFileSync("mkfifo", [this.path]);
    // also keeps the open of the writer from waiting for a reader
    this.#reader = openSync(this.path, constants.O_RDONLY | constants.O_NONBLOCK);
  }

  /** Reads until the writer is gone; `onText` is called whenever `text` has grown. */
  async read(onText: () => void = () => undefined): Promise<string> {
    const waiting = openSync(this.path, constants.O_RDONLY);
    closeSync(this.#reader);
    for await (const chunk of createReadStream("", { fd: waiting, encoding: "utf8" })) {
      this.text += chunk;
      onText();
    }
    return this.text;
  }

  /** The reader is gone without having read. */
  close(): void {
    closeSync(this.#reader);
  }
}

/** Calls until `isEnough`; returns how often. Each call must be answered. */
async function callUntil(address: string, isEnough: (calls: number) => boolean): Promise<number> {
  const client = OracleClient.connect([address]);
  let calls = 0;
  const caller = async (): Promise<void> => {
    for (; !isEnough(calls); calls++) await client.getTs();
  };
  try {
    await Promise.all(Array.from({ length: 4 }, caller));
  } finally {
    await client.close();
  }
  return calls;
}

function droppedBy({ stdout }: Running): number {
  return Number([...stdout.matchAll(/ dropped (\d+)\n/g)].at(-1)?.[1] ?? 0);
}

function changesOf({ stdout }: Pick<Running, "stdout">): number {
  return Number([...stdout.matchAll(/changes (\d+) /g)].at(-1)?.[1] ?? 0);
}

test("a server with an unread log keeps serving through thousands of leader changes, and later reports the number of dropped lines", async () => {
  const log = new LogPipe();
  const server = processes.start([], { script: restless, wrapper: log.wrapper });
  const address = await server.serving();
  const thousands = (count: number): boolean => count > 2_000;
  await callUntil(
    address,
    (calls) => thousands(calls) && thousands(changesOf(server)) && droppedBy(server) > 0,
  );

  let isTold = false;
  const text = await log.read(() => {
    if (isTold || !log.text.includes("log-lines-dropped")) return;
    isTold = true;
    server.signal("SIGTERM");
  });
  expect(await server.ended).toMatchObject({ code: 0 });
  const lines = logLines(text);
  const gaps = lines.filter(({ event }) => event === "log-lines-dropped");
  const missing = gaps.reduce((sum, { lines }) => sum + Number(lines), 0);
  expect(missing).toBe(droppedBy(server));
  expect(text.split("\n").length - 1, "every line is whole").toBe(lines.length);
  const changes = lines.flatMap(({ changes }) => (changes === undefined ? [] : [Number(changes)]));
  expect(changes, "in order").toEqual(changes.toSorted((a, b) => a - b));
  expect(changes.at(-1), "up to the end").toBe(changesOf(server));
});

test("a reader that keeps reading loses no line of a burst", async () => {
  const log = new LogPipe();
  const server = processes.start([], { script: restless, wrapper: log.wrapper });
  const address = await server.serving();
  const read = log.read();
  await callUntil(address, () => changesOf(server) >= 2_000);
  server.signal("SIGTERM");
  expect(await server.ended).toMatchObject({ code: 0 });
  const changes = logLines(await read).flatMap(({ changes }) => changes ?? []);
  expect(changes).toEqual(Array.from({ length: changesOf(server) }, (_, index) => index + 1));
  expect(droppedBy(server)).toBe(0);
});

describe("a terminal that shows nothing more, as after Ctrl-S, does not stop the server", () => {
  const UNPRIVILEGED_ID = 65_534;
  const mayRun =
    process.getuid?.() === 0 &&
    spawnSync(process.execPath, [COMMAND, "--version"], { uid: UNPRIVILEGED_ID }).status === 0;

  async function expectStillServing(prefix = ""): Promise<void> {
    const out = join(processes.directory(), "out");
    const terminal = processes.start([], {
      script: restless,
      wrapper: ["sh", "-c", 'exec script -qefc "$PREFIX $* >$OUT" /dev/null', "sh"],
      env: { OUT: out, SHELL: "/bin/sh", PREFIX: prefix },
    });
    const changes = (): number => changesOf({ stdout: readFileSync(out, "utf8") });
    await vi.waitUntil(() => existsSync(out) && changes() > 0, { timeout: 30_000 });
    terminal.signal("SIGSTOP");
    const last = changes() + 2_000;
    await vi.waitUntil(() => changes() > last, { timeout: 60_000 });
    terminal.signal("SIGCONT");
    await terminal.until("it showed newer lines", () => {
      const [, shown = 0] = /"changes":(\d+)/.exec(terminal.stdout.slice(-2_000)) ?? [];
      return Number(shown) > last ? true : undefined;
    });
  }

  test("if it belongs to the server's user", () => expectStillServing());

  test.skipIf(!mayRun)("if it belongs to another user, as with su", () =>
    expectStillServing(
      `setpriv --reuid ${UNPRIVILEGED_ID} --regid ${UNPRIVILEGED_ID} --clear-groups`,
    ),
  );
});

test("a server keeps serving after its log reader has exited", async () => {
  const log = new LogPipe();
  const server = processes.start([], { script: restless, wrapper: log.wrapper });
  const address = await server.serving();
  log.close();
  const first = changesOf(server);
  await callUntil(address, () => changesOf(server) > first + 1_000);
  await server.until("it counted lost lines", () => (droppedBy(server) > 0 ? true : undefined));
  server.signal("SIGTERM");
  expect(await server.ended).toMatchObject({ code: 0 });
});

describe("the last lines of a process arrive, also if its reader begins to read only then", () => {
  const script = lastWords;
  const endings = [
    ["exit", 3],
    ["throw", 1],
    ["reject", 1],
    ["return", 3],
  ] as const;

  /** Everything in order; after it, what Node prints of an error that nothing has caught. */
  function expectAll(text: string, how: string): void {
    const lines = logLines(text).flatMap(({ line }) => line ?? []);
    expect(lines).toEqual(Array.from({ length: 5_000 }, (_, index) => index + 1));
    const end = text.slice(text.lastIndexOf("}\n") + 2);
    expect(end).toMatch(/^error: the last words\n/);
    if (how === "throw" || how === "reject") expect(end).toContain("Error: thrown at the end\n");
  }

  test.each(endings)("a pipe: %s", async (how, code) => {
    const log = new LogPipe();
    const running = processes.start([how], { script, wrapper: log.wrapper });
    await running.until("it wrote", () => (running.stdout === "written\n" ? true : undefined));
    expectAll(await log.read(), how);
    expect(await running.ended).toMatchObject({ code });
  });

  test.each(endings)("a socket, as systemd gives it: %s", async (how, code) => {
    const running = processes.start([how], { script });
    running.child.stderr?.pause();
    await running.until("it wrote", () => (running.stdout === "written\n" ? true : undefined));
    running.child.stderr?.resume();
    const { stderr, ...ended } = await running.ended;
    expect(ended).toMatchObject({ code });
    expectAll(stderr, how);
    // Node's own report is lost if the last line has filled the socket, so the log has a copy.
    if (code === 1) expect(stderr).toContain("the last words\nError: thrown at the end\n");
  });

  test.each(endings)("a file: %s", async (how, code) => {
    const path = join(processes.directory(), "log");
    const wrapper = ["sh", "-c", 'log=$1; shift; exec "$@" 2>>"$log"', "sh", path];
    expect(await processes.run([how], { script, wrapper })).toMatchObject({ code });
    expectAll(readFileSync(path, "utf8"), how);
  });

  test("a full disk, and a reader that never reads, do not keep it from ending", async () => {
    const full = ["sh", "-c", 'exec "$@" 2>/dev/full', "sh"];
    expect(await processes.run(["return"], { script, wrapper: full })).toMatchObject({ code: 3 });
    const log = new LogPipe();
    const stuck = processes.start(["return"], { script, wrapper: log.wrapper });
    expect(await stuck.ended).toMatchObject({ code: 3 });
  });
});
