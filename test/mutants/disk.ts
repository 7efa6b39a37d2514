/** Deliberate bugs in the journal, the storage engines, their recovery, and the lock of a data directory. */
import type { Mutant } from "./mutant.ts";

const CRASHES = ["test/sim/lib/disk/journal-crashes.test.ts"] as const;
const DAMAGE = ["test/sim/lib/disk/journal-damage.test.ts"] as const;
const GROWTH = ["test/sim/lib/disk/journal-growth.property.test.ts"] as const;
const JOURNAL = ["test/sim/lib/disk/journal.test.ts"] as const;
const WAL = ["test/sim/paxos/wal-replay.property.test.ts"] as const;
const STRACE = ["test/process/lib/disk/durability-strace.test.ts"] as const;
const ENGINE_FLUSHES = ["test/process/lib/disk/engine-flushes.test.ts"] as const;
const ROCKSDB_DAMAGE = ["test/unit/paxos/storage/rocksdb-damage.property.test.ts"] as const;
const LOCK_INSIDE = ["test/process/lib/disk/lock-inside.test.ts"] as const;
const MODES = ["test/process/lib/disk/modes.test.ts"] as const;

export const DISK_MUTANTS: readonly Mutant[] = [
  {
    name: "disk: the configured path may lead to a copy",
    breaks: ["sequences"],
    edits: [
      { file: "src/lib/disk/file-guard.ts", find: "if (path === own) return;", replace: "return;" },
    ],
    tests: ["test/process/lib/disk/deploys.test.ts"],
  },
  {
    name: "disk: frames are not flushed",
    breaks: ["durability", "sequences"],
    edits: [
      { file: "src/lib/disk/spare-segment.ts", find: ".createDurable(", replace: ".create(" },
    ],
    tests: ["test/sim/oracle/file-driver-durability.test.ts"],
  },
  {
    name: "disk: a file is opened without O_DSYNC",
    breaks: ["durability"],
    edits: [{ file: "src/lib/disk/node-disk.ts", find: "O_EXCL | O_DSYNC", replace: "O_EXCL" }],
    tests: STRACE,
  },
  {
    name: "disk: a flush is reported one second early",
    breaks: ["durability"],
    edits: [
      { file: "src/lib/disk/spare-segment.ts", find: ".createDurable(", replace: ".create(" },
      {
        file: "src/lib/disk/journal-writer.ts",
        find: "await file.write(bytes, 0);",
        replace: "await file.write(bytes, 0); await file.datasync();",
      },
      {
        file: "src/lib/disk/journal-writer.ts",
        find: "await segment.guard.checkDuring(segment.file.write(encoded.bytes, segment.end));",
        replace: `await segment.guard.checkDuring(segment.file.write(encoded.bytes, segment.end));
setTimeout(() => segment.file.datasync().catch(() => {}), 1000);`,
      },
    ],
    tests: CRASHES,
  },
  {
    name: "disk: the directory is not flushed after a segment is created",
    breaks: ["durability"],
    edits: [
      {
        file: "src/lib/disk/journal-writer.ts",
        find: "await this.#disk.syncDirectory(this.#directory);",
        replace: "",
      },
    ],
    tests: CRASHES,
  },
  {
    name: "disk: the directory is not flushed at startup",
    breaks: ["durability"],
    edits: [
      {
        file: "src/lib/disk/journal.ts",
        find: "await disk.syncDirectory(directory);",
        replace: "",
      },
    ],
    tests: CRASHES,
  },
  {
    name: "disk: flushing a directory makes no system call",
    breaks: ["durability"],
    edits: [{ file: "src/lib/disk/node-disk.ts", find: "await flushAll(handle);", replace: "" }],
    tests: STRACE,
  },
  {
    name: "disk: flushing a file makes no system call",
    breaks: ["durability"],
    edits: [
      {
        file: "src/lib/disk/node-disk.ts",
        find: "datasync: () => flushData(handle),",
        replace: "datasync: async () => {},",
      },
    ],
    tests: ["test/process/recovery/set-addresses-killed.test.ts"],
  },
  {
    name: "disk: RocksDB flushes no write",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb/worker.ts",
        find: "{ sync: true }",
        replace: "{ sync: false }",
      },
    ],
    tests: ENGINE_FLUSHES,
  },
  {
    name: "disk: RocksDB flushes only writes with entries",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb/worker.ts",
        find: "{ sync: true }",
        replace: "{ sync: request.puts.length > 1 }",
      },
    ],
    tests: ENGINE_FLUSHES,
  },
  {
    name: "disk: RocksDB acknowledges a write before its flush",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb.ts",
        find: "await this.#call({",
        replace: "void this.#call({",
      },
    ],
    tests: ENGINE_FLUSHES,
  },
  {
    name: "disk: RocksDB drops the writes after a damaged header",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb/log-file.ts",
        find: " || hasWriteAfter(bytes, at)",
        replace: "",
      },
    ],
    tests: ROCKSDB_DAMAGE,
  },
  {
    name: "disk: RocksDB drops the writes in an erased last page",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb/log-file.ts",
        find: " || endsBeforeFile(bytes, at)",
        replace: "",
      },
    ],
    tests: ROCKSDB_DAMAGE,
  },
  {
    name: "disk: RocksDB drops the log file after a damaged one",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/rocksdb/lost-writes.ts",
        find: "findDamage(file, laterFileBytes)",
        replace: "findDamage(file, 0)",
      },
    ],
    tests: ROCKSDB_DAMAGE,
  },
  {
    name: "disk: a snapshot's name is not flushed",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/snapshot-files.ts",
        find: "await this.#disk.syncDirectory(this.#directory);",
        replace: "",
      },
    ],
    tests: ENGINE_FLUSHES,
  },
  {
    name: "disk: a replay keeps the origin of a truncated entry",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/log-replay.ts",
        find: ">= from) this.#runs.pop();",
        replace: "> from) this.#runs.pop();",
      },
    ],
    tests: WAL,
  },
  {
    name: "disk: the WAL skips a write whose ballots have the same rounds",
    breaks: ["durability"],
    edits: [
      {
        file: "src/paxos/storage/wal.ts",
        find: "await this.#append({ ...this.state, image }, ops);",
        replace: `const keyOf = (of) =>
  [of.promised.round, of.accepted.round, of.decidedThrough, of.compactedThrough].join();
if (ops.length === 0 && !this.#mustRoll && keyOf(this.state.image) === keyOf(image)) return;
await this.#append({ ...this.state, image }, ops);`,
      },
    ],
    tests: WAL,
  },
  {
    name: "disk: the names of snapshots are not flushed at startup",
    breaks: ["durability"],
    edits: [
      { file: "src/paxos/storage/snapshot-files.ts", find: "usable.length > 0", replace: "false" },
    ],
    tests: ["test/unit/paxos/storage/wal.test.ts"],
  },
  {
    name: "disk: the header of a short segment has the full length",
    breaks: ["durability"],
    edits: [
      {
        file: "src/lib/disk/journal-writer.ts",
        find: "spare?.bytes ?? bytesMin",
        replace: "spare === undefined ? bytesMin : this.segmentBytes",
      },
    ],
    tests: GROWTH,
  },
  {
    name: "disk: recovery drops the newest frame",
    breaks: ["durability", "sequences"],
    edits: [
      {
        file: "src/lib/disk/recovery.ts",
        find: "const newest = newestSegment.frames.at(-1);",
        replace:
          "if (newestSegment.frames.length > 1) newestSegment.frames.pop();\nconst newest = newestSegment.frames.at(-1);",
      },
    ],
    tests: ["test/sim/oracle/file-driver-durability.test.ts"],
  },
  {
    name: "disk: the journal accepts frames after a failed write",
    breaks: ["failed-write"],
    edits: [
      {
        file: "src/lib/disk/journal-writer.ts",
        find: "this.#failure = storageError(",
        replace: "return storageError(",
      },
    ],
    tests: JOURNAL,
  },
  {
    name: "disk: a damaged tail is treated as a torn write",
    breaks: ["damage"],
    edits: [
      {
        file: "src/lib/disk/recovery.ts",
        find: "hasUnwrittenSector(bytes, at, head)",
        replace: "true",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "disk: a hole before a durable frame is treated as a torn write",
    breaks: ["damage"],
    edits: [
      {
        file: "src/lib/disk/recovery.ts",
        find: "found.syncedThrough >= expectedSeq",
        replace: "false",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "disk: the chain of frames is not checked",
    breaks: ["damage"],
    edits: [
      {
        file: "src/lib/disk/recovery.ts",
        find: " || head.prevBodyCrc !== expected.prevBodyCrc",
        replace: "",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "disk: the chain of segments is not checked",
    breaks: ["damage"],
    edits: [{ file: "src/lib/disk/recovery.ts", find: "if (!continues)", replace: "if (false)" }],
    tests: DAMAGE,
  },
  {
    name: "disk: a missing segment is not noticed",
    breaks: ["damage"],
    edits: [
      { file: "src/lib/disk/recovery.ts", find: "number !== first + index", replace: "false" },
    ],
    tests: DAMAGE,
  },
  {
    name: "disk: the checksum of a frame is ignored",
    breaks: ["damage"],
    edits: [
      {
        file: "src/lib/disk/frame.ts",
        find: "crc32(segment.subarray(at + HEAD, at + head.length)) !== head.bodyCrc",
        replace: "false",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "disk: a damaged snapshot or export is accepted",
    breaks: ["damage", "import"],
    edits: [
      { file: "src/lib/disk/snapshot-format.ts", find: "crc32(chunk) !== crc", replace: "false" },
    ],
    tests: ["test/unit/lib/disk/snapshot-format.test.ts"],
  },
  {
    name: "disk: the lock is omitted",
    breaks: ["one-owner"],
    edits: [
      {
        file: "src/lib/disk/lock.ts",
        find: "return lockBySocket(directory, enqueue);",
        replace: "return { release: async () => {} };",
      },
    ],
    tests: ["test/process/lib/disk/lock.test.ts"],
  },
  {
    name: "disk: the lock's socket is published after the search for other sockets",
    breaks: ["one-owner"],
    edits: [
      {
        file: "src/lib/disk/lock-inside.ts",
        find: "const elsewhere = await findOthers({ path, place, boot, own: own.name });",
        replace: "",
      },
      {
        file: "src/lib/disk/lock-inside.ts",
        find: "const own = await",
        replace:
          'const elsewhere = await findOthers({ path, place, boot, own: "" });\nconst own = await',
      },
    ],
    tests: LOCK_INSIDE,
  },
  {
    name: "disk: a segment name is reused",
    breaks: ["one-owner"],
    edits: [
      {
        file: "src/lib/disk/journal-writer.ts",
        find: 'if (!isErrno(error, "EEXIST")) throw error;',
        replace: `if (!isErrno(error, "EEXIST")) throw error;
await this.#disk.remove(path);
return this.#publish(unfinished, path);`,
      },
    ],
    tests: JOURNAL,
  },
  {
    name: "disk: other users can read new files",
    edits: [
      { file: "src/lib/disk/modes.ts", find: "FILE_MODE = 0o660", replace: "FILE_MODE = 0o666" },
    ],
    tests: MODES,
  },
  {
    name: "disk: other users can enter an existing RocksDB directory",
    edits: [
      {
        file: "src/paxos/storage/rocksdb.ts",
        find: "if (!(await closeToOthers(log))) await closeToOthers(database);",
        replace: "",
      },
    ],
    tests: MODES,
  },
];
