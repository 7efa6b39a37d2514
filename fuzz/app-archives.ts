/**
 * Fuzzes the segments and range files of an archive, and the items of a feed with their writes and
 * values. Each input must be rejected with TSO_WRONG_FORMAT, or yield a state that can be read again.
 * Inputs are also wrapped in a valid record, because its checksums would reject nearly all of them.
 */
import { ok } from "node:assert";
import {
  type Base,
  baseCodec,
  decodeBase,
  decodeGrants,
  encodeBase,
} from "../src/app/archive/files/bases.ts";
import {
  decodeSegment,
  encodeRecord,
  formatSegmentName,
} from "../src/app/archive/files/segments.ts";
import { pageCodec, supplementCodec } from "../src/app/archive/files/supplement.ts";
import { formatRanges } from "../src/app/archive/files/time-ranges.ts";
import { applyArchive } from "../src/app/archive/reading/freshest.ts";
import { listOutdated } from "../src/app/archive/reading/outdated.ts";
import { toChange } from "../src/app/feed/changes.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { decodeFrameBody, decodeFrameHead, encodeFrame } from "../src/lib/disk/frame.ts";
import { applyCatalog } from "../src/machine/apply.ts";
import { advanceCursor, itemCodec } from "../src/machine/feed.ts";
import { roundCodec } from "../src/machine/round.ts";
import { encodeState, restoreChunk } from "../src/machine/snapshot.ts";
import { createState } from "../src/machine/state.ts";
import { OracleTables } from "../src/oracle/rules/state.ts";
import { FaultyDisk } from "../src/testing/faulty-disk.ts";
import { AppReplica, createBatch, DEFINITION, INPUTS } from "../test/support/app-replica.ts";
import { checkDecoder, unlessWrongFormat } from "../test/support/decoding.ts";
import { main } from "./harness.ts";

const seed = 7;
const after = { position: 0, hash: seed };
const initial = createState();
applyCatalog(initial, {
  indexes: [{ id: "invoices#a", table: "invoices", name: "a", fields: ["key"], isUnique: false }],
  feed: { seed, retentionBytes: 1_024 },
});
const capture = () => ({ chunks: () => encodeState(initial), release: () => undefined });
const application = {
  clusterId: "",
  entry: 1,
  machines: new Map([["m", { capture }]]),
  used: new Set(["m"]),
};
const items = roundCodec
  .decode(new AppReplica().run(createBatch(100, INPUTS)))
  .batches.flatMap(({ calls }) => calls.filter(({ writes }) => writes.length > 0))
  .flatMap((call) => [call, { ...call, user: "alice", reason: "é", reverts: after }])
  .map((call) => itemCodec.encode({ type: "command", ...call }));

const files = [{ name: formatSegmentName(1, after), bytes: 512 }];
const consumers = [{ name: "email", cursor: after }];
const base: Base = {
  serial: 1,
  clusterId: "cluster",
  entry: 1,
  bytes: 100,
  fromMs: 1_000,
  throughMs: 2_000,
  machines: [{ name: "m", seed, from: after, through: after, files, consumers }],
};
const history = { archiveId: "archive", origins: [], runningMs: 1_000, unfedRounds: 0 };
const handWritten = [{ name: "vouchers", changedAt: 2, sinceMs: 1_500 }];
const supplement = { entry: 3, handWritten, sequenceCount: 1 };
const page = pageCodec.encode([{ key: "tickets", first: 0n, next: 5n }]);
const rangeFile: number[] = [];
for await (const chunk of encodeBase({ ...base, history, supplement }, [page])) {
  rangeFile.push(...chunk);
}

const nonce = Buffer.from("tsoracle-archive");
const emptyRecord = encodeRecord({ seed, after, items: [] });
const head = decodeFrameHead(emptyRecord, 0, nonce);
const body = head && decodeFrameBody(emptyRecord, 0, head);
ok(head !== undefined && body !== undefined, "the target has the nonce of an archive's records");

await main({
  name: "app-archives",
  corpus: [
    ...items,
    baseCodec.encode(base),
    supplementCodec.encode(supplement),
    page,
    new Uint8Array(rangeFile),
    itemCodec.encode({ type: "migration", version: 2 }),
    emptyRecord,
    body.meta,
    new Uint8Array(
      [after, items.reduce(advanceCursor, after)].flatMap((after) => [
        ...encodeRecord({ seed, after, items }),
      ]),
    ),
  ],
  run: async (bytes) => {
    unlessWrongFormat(() => decodeBase(bytes));
    unlessWrongFormat(() => decodeGrants(bytes));
    checkDecoder(pageCodec, bytes);
    if (checkDecoder(supplementCodec, bytes) !== "refused") {
      listOutdated(base, [{ ...base, supplement: supplementCodec.decode(bytes) }], "the backup");
    }
    if (checkDecoder(baseCodec, bytes) !== "refused") formatRanges([baseCodec.decode(bytes)]);
    const withMeta = encodeFrame(
      { ...head, ops: [], meta: bytes },
      { nonce, prevBodyCrc: 0 },
    ).bytes;
    if (unlessWrongFormat(() => decodeSegment("segment", withMeta))) await checkSegment(withMeta);
    if (checkDecoder(itemCodec, bytes) === "refused") return checkSegment(bytes);
    if (itemCodec.decode(bytes).type === "command") {
      unlessWrongFormat(() => toChange({ cursor: after, bytes }, DEFINITION));
    }
    await checkSegment(encodeRecord({ seed, after, items: [bytes] }));
  },
});

async function checkSegment(bytes: Uint8Array): Promise<void> {
  const disk = new FaultyDisk();
  await disk.makeDirectory("/archive/m");
  await (await disk.create(`/archive/m/${formatSegmentName(1, after)}`)).write(bytes, 0);
  const backup = { tables: new OracleTables(), application };
  const restored = await applyArchive("/archive", { backup, disk }).catch((error: unknown) => {
    if (error instanceof OracleError && error.code === "TSO_WRONG_FORMAT") return undefined;
    throw error;
  });
  const state = createState();
  for await (const chunk of restored?.application.machines.get("m")?.capture().chunks() ?? []) {
    restoreChunk(state, chunk);
  }
}
