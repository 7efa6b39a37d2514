/** How `check-readme.ts` checks each command of the README. `test/lint` keeps the list complete. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { devNull } from "node:os";
import { join } from "node:path";
import { findSamples, readFile } from "../../../test/support/manual.ts";
import { run } from "../package/user.ts";
import { findNoise } from "./test-output.ts";

type Check = (clone: string, command: string) => void | Promise<void>;

/** The time in which a server must start, answer and stop. It only catches hangs. */
const SERVER_LIMIT_MS = 120_000;
const readme = readFile("README.md");

export const CHECKS: ReadonlyMap<string, Check> = new Map<string, Check>([
  ["npm install && npm run demo", checkDemo],
  ["npm test", checkTests],
  ["node ledger.mts --init", checkLedger],
  ["node ledger.mts", checkLedger],
  ["npx tsx examples/paxos-piggyback.ts", checkPiggyback],
  ["npx tsx examples/own-log.ts", checkOwnLog],
  ["npm run cluster", (clone, command) => checkServer(clone, command, /--endpoints (\S+)\n/)],
  ["npm run properties", checkProperties],
  ["npm start", (clone, command) => checkServer(clone, command, /serving on (\S+)\n/)],
]);

function checkDemo(clone: string, command: string): void {
  const [, shown] = /```text\n(.*?)```/s.exec(readme) ?? [];
  assert(shown, "the README shows the demo's output");
  const mask = (text: string): string =>
    text.replace(/\d+(?=\/| ms| orders in flight)|(?<=node )\d(?=,)/g, "N");
  const output = runInShell(clone, command);
  assert(mask(output).includes(mask(shown)), `the demo printed:\n${output}`);
  assert.match(output, / [1-9]\d* orders in flight/);
}

/** Runs the tests as a user does, without the settings of `verify` or of its caller. */
function checkTests(clone: string, command: string): void {
  runTests(clone, command, { SEED: "", RUNS: "", ALL_REPETITIONS: "", TEST_REPORT: "" });
}

/**
 * This is the only step of `verify` that runs all properties, so it asks for all their cases. It has
 * the user's seed, so those begin with the cases that a user gets.
 */
function checkProperties(clone: string, command: string): void {
  runTests(clone, command, { RUNS: "full", SEED: "1" });
}

function runTests(clone: string, command: string, env: Record<string, string>): void {
  const output = runInShell(clone, `${command} 2>&1`, { ...env, NO_COLOR: "1" });
  assert.match(output, /Tests +[1-9]\d* passed/);
  assert.deepEqual(findNoise(output), [], `${command} must print no warnings or logs:\n${output}`);
}

function checkPiggyback(clone: string, command: string): void {
  assert.match(runInShell(clone, command), /missing or duplicate numbers: 0;/);
}

function checkOwnLog(clone: string, command: string): void {
  assert.deepEqual(runInShell(clone, command).split("\n"), [
    "node 1: order-1 has invoice 1",
    "node 2: order-2 has invoice 2",
    "stopped node 1, the leader",
    "node 2: order-1 has invoice 1",
    "node 2: order-3 has invoice 3",
    "published invoices 1, 2, 3",
    "",
  ]);
}

function checkLedger(clone: string, command: string): void {
  const [sample] = findSamples(readme);
  assert(sample?.output, "the README has a program and its output");
  writeFileSync(join(clone, "ledger.mts"), sample.source);
  const mask = (text: string): string => text.replace(/\d{18,}n/g, "TIMESTAMP").trimEnd();
  assert.equal(mask(runInShell(clone, command)), mask(sample.output));
}

/**
 * Starts a server or a cluster, allocates a number from it, and stops it as Ctrl-C does.
 * @param ready Matches the output once it serves, and captures its endpoints.
 */
async function checkServer(clone: string, command: string, ready: RegExp): Promise<void> {
  const shell = spawn("sh", ["-c", command], {
    cwd: clone,
    detached: true,
    stdio: ["ignore", "pipe", "pipe"],
    // The default port may be in use. A cluster then chooses other ports by itself.
    env: { ...process.env, TSORACLE_LISTEN: "127.0.0.1:0", XDG_STATE_HOME: devNull },
  });
  await once(shell, "spawn");
  let isRunning = true;
  const closed = once(shell, "close").then(() => {
    isRunning = false;
  });
  const signalGroup = (signal: NodeJS.Signals): void => {
    if (isRunning) process.kill(-Number(shell.pid), signal);
  };
  let isOverdue = false;
  const limit = setTimeout(() => {
    isOverdue = true;
    signalGroup("SIGKILL");
  }, SERVER_LIMIT_MS);
  let stdout = "";
  let stderr = "";
  shell.stderr.on("data", (chunk) => {
    stderr += chunk;
  });
  const served = new Promise<string>((resolve) => {
    shell.stdout.on("data", (chunk) => {
      stdout += chunk;
      const [, endpoints] = ready.exec(stdout) ?? [];
      if (endpoints !== undefined) resolve(endpoints);
    });
  });
  try {
    const endpoints = await Promise.race([served, closed]);
    assert(endpoints, `${command} did not start serving:\n${stdout}${stderr}`);
    const next = `node bin/tsoracle.js seq next tickets --endpoints ${endpoints}`;
    assert.equal(runInShell(clone, next), "0\n");
  } finally {
    signalGroup("SIGINT");
    await closed;
    clearTimeout(limit);
  }
  assert(!isOverdue, `${command} did not stop after Ctrl-C:\n${stdout}${stderr}`);
}

function runInShell(clone: string, command: string, env: Record<string, string> = {}): string {
  return run(clone, "sh", ["-c", command], env);
}
