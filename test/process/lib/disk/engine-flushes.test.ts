/**
 * Every storage engine flushes a write before it acknowledges it. A kill cannot show this, because
 * the page cache outlives the process, and RocksDB cannot run on a `FaultyDisk`. The engines
 * therefore run under strace, which records the order of their system calls.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { DISK_ENGINES, type DiskEngine } from "../../../../src/paxos/storage/engine-names.ts";
import { programOf } from "../../../support/processes/programs.ts";
import { isMissing, isRocksdbMissing } from "../../../support/tools.ts";
import {
  findFlushOf,
  isAfter,
  isSyncOf,
  readTrace,
  STRACE_OPTIONS,
  type SystemCall,
} from "./system-calls.ts";

const PROGRAM = new URL("../../../support/processes/programs/storage-writes.ts", import.meta.url);
/** In RocksDB's log, a range deletion takes about 40 bytes, and a node's state 80 or more. */
const DELETION_BYTES_MAX = 60;

interface Trace {
  readonly directory: string;
  /** The kinds of write that the program has made. */
  readonly kinds: readonly string[];
  readonly calls: readonly SystemCall[];
}

for (const engine of DISK_ENGINES) {
  const isSkipped = isMissing("strace") || (engine === "rocksdb" && (await isRocksdbMissing()));
  test.skipIf(isSkipped)(
    `${engine} flushes every kind of write before it acknowledges it`,
    async () => {
      const trace = await traceWrites(engine);
      expect(trace.kinds).toEqual(expect.arrayContaining(["promise", "truncation", "snapshot"]));
      expect(trace.kinds.flatMap((kind) => findProblems(trace, kind))).toEqual([]);
    },
  );
}

async function traceWrites(engine: DiskEngine): Promise<Trace> {
  const directory = await realpath(await mkdtemp(join(tmpdir(), "tsoracle-flushes-")));
  onTestFinished(() => rm(directory, { recursive: true }));
  const output = join(directory, "trace");
  const { path, execArgv } = programOf(fileURLToPath(PROGRAM));
  const command = [process.execPath, ...execArgv, path, engine, join(directory, "data")];
  // Operations that go through io_uring are invisible to strace.
  const env = { ...process.env, UV_USE_IO_URING: "0" };
  const args = [...STRACE_OPTIONS, "-o", output, ...command];
  const { stdout } = await promisify(execFile)("strace", args, { env });
  return {
    directory,
    kinds: stdout.match(/(?<=^begin ).*/gm) ?? [],
    calls: readTrace(await readFile(output, "utf8")),
  };
}

/** Describes what a power failure could have lost when this kind of write was acknowledged. */
function findProblems(trace: Trace, kind: string): readonly string[] {
  const begun = findPrinted(trace.calls, `begin ${kind}`);
  const acknowledged = findPrinted(trace.calls, `acknowledged ${kind}`);
  const calls = trace.calls.filter((call) => call.entered < acknowledged.entered);
  const writes = calls
    .filter(({ name, target }) => name.includes("write") && target.startsWith(trace.directory))
    .filter((write) => isAfter(write, begun) && !isZeroFill(write) && !isRangeDeletion(write));
  if (writes.length === 0) return [`${kind}: nothing was written`];

  const problems: string[] = [];
  for (const write of writes) {
    const file = basename(write.target);
    if (!isAfter(acknowledged, findFlushOf(calls, write))) {
      problems.push(`${kind}: a write to ${file} was not flushed`);
    }
    if (!isAfter(acknowledged, findFlushOfName(calls, write.target))) {
      problems.push(`${kind}: the directory entry of ${file} was not flushed`);
    }
  }
  for (const made of calls.filter(({ name, result }) => /^mkdir/.test(name) && result === "0")) {
    const path = made.bytes.toString();
    if (!writes.some(({ target }) => target.startsWith(`${path}/`))) continue;
    const flush = calls.find((call) => isSyncOf(call, dirname(path)) && isAfter(call, made));
    if (!isAfter(acknowledged, flush)) {
      problems.push(`${kind}: the directory entry of ${basename(path)} was not flushed`);
    }
  }
  return problems;
}

function findPrinted(calls: readonly SystemCall[], line: string): SystemCall {
  const bytes = Buffer.from(`${line}\n`);
  const printed = calls.find((call) => call.bytes.equals(bytes));
  assert.ok(printed !== undefined, `the trace lacks the line "${line}"`);
  return printed;
}

/** The default engine fills its next segment with zeros in the background. */
function isZeroFill({ bytes }: SystemCall): boolean {
  return bytes.every((byte) => byte === 0);
}

/**
 * RocksDB deletes removed entries without a flush, because the flushed state already excludes them.
 * Its log is compressed, so only the size identifies such a record.
 */
function isRangeDeletion({ target, bytes }: SystemCall): boolean {
  return target.endsWith(".log") && bytes.length <= DELETION_BYTES_MAX;
}

/** Finds the first flush of a file's directory after the file has received its final name. */
function findFlushOfName(calls: readonly SystemCall[], path: string): SystemCall | undefined {
  const uses = calls.filter(({ bytes, result }) => bytes.includes(path) && result !== "-1");
  const created = uses.find(({ name }) => name === "openat");
  const named = uses.findLast(({ name }) => /^(link|rename)/.test(name)) ?? created;
  return calls.find((call) => isSyncOf(call, dirname(path)) && isAfter(call, named));
}
