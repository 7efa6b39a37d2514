/** A worker thread cannot change its time zone, so the test kit must say what it leaves out. */
import { expect, test } from "vitest";
import { nodeOutput } from "../support/processes/examples.ts";

const SETUP = `
  const fc = await import("fast-check");
  const { blockStarts } = await import("tsoracle");
  const { checkMachine, simulateMachine } = await import("tsoracle/testing");
  process.on("warning", ({ code, message }) => console.log(code, message));
  const create = () => ({
    numbers: [],
    check() {},
    apply(command, { earlier }) {
      this.numbers.push(...blockStarts(earlier[0]).map(Number));
      return command;
    },
    capture() {
      const chunk = Buffer.from(JSON.stringify(this.numbers));
      return { chunks: () => [chunk], release() {} };
    },
    stage() {
      let numbers;
      return {
        write: (chunk) => void (numbers = JSON.parse(Buffer.from(chunk))),
        finish: () => ({ install: () => void (this.numbers = numbers), discard() {} }),
        discard() {},
      };
    },
  });`;

const CHECKS = {
  checkMachine: "await checkMachine(create, { commands: fc.uint8Array(), seed: 1, runs: 2 });",
  simulateMachine: `await simulateMachine({
    seed: 1,
    events: 100,
    create,
    command: () => Uint8Array.of(1),
    state: ({ numbers }) => numbers.join(),
    numbers: { take: () => [{ key: "a", count: 1 }], list: ({ numbers }) => numbers.map(BigInt) },
  });`,
};

const toProgram = (checks: string[]) => `(async () => { ${SETUP} ${checks.join("")} })()`;

test.each(Object.entries(CHECKS))("%s warns once in a worker thread", async (_, check) => {
  const program = JSON.stringify(toProgram([check, check]));
  const start = `new (require("node:worker_threads").Worker)(${program}, { eval: true })`;
  expect(await nodeOutput("--eval", start)).toMatch(/^TSO_MACHINE_CHECK .*time zone.*\n$/);
});

test("neither warns in the main thread", async () => {
  expect(await nodeOutput("--eval", toProgram(Object.values(CHECKS)))).toBe("");
});
