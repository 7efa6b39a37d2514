import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { applyCatalog, applyCommand } from "../../../src/machine/apply.ts";
import type { CommandItem } from "../../../src/machine/feed.ts";
import { encodeState } from "../../../src/machine/snapshot.ts";
import { createState } from "../../../src/machine/state.ts";
import { WriteSet } from "../../../src/machine/tables/writes.ts";

/** Replicas of different releases must store the same feed, so this digest must never change. */
const DIGEST = "e866c2d710c92ec2701c7c6e9c890d72f278ca7c263f5bac8dba9c5eb2b7cd16";

test("mixed commands leave the same snapshots in every release, whether or not the feed is full", () => {
  const hash = createHash("sha256");
  for (const retentionBytes of [3_000, 1_000_000]) {
    const state = createState();
    applyCatalog(state, { indexes: [], feed: { seed: 7, retentionBytes } });
    for (let index = 0; index < 1_000; index++) {
      applyCommand(state, createCommand(index));
      if (index % 50 !== 49) continue;
      state.tables.delete("#sequences");
      for (const chunk of encodeState(state)) hash.update(chunk);
    }
  }
  expect(hash.digest("hex")).toBe(DIGEST);
});

/** The commands have every format of an item, and some exceed the smaller retention. */
function createCommand(index: number): CommandItem {
  const writes = new WriteSet(() => Number.POSITIVE_INFINITY, true);
  const rowLength = index % 97 === 0 ? 5_000 : index % 200;
  if (index % 5 !== 0) writes.write("rows", index % 40, "é".repeat(rowLength));
  if (index % 5 < 2) writes.deleteMissing("rows", `missing-${index}`);
  return {
    command: "put",
    timestamp: 2n ** 60n + BigInt(index),
    nowMs: 1_800_000_000_000 + index,
    numbers: [],
    writes: writes.encode(),
    noOpDeletes: writes.encodeNoOpDeletes(),
    user: index % 3 === 0 ? "zoë" : undefined,
    reason: index % 7 === 0 ? "a correction" : undefined,
    reverts: index % 11 === 0 ? { position: index, hash: 9 } : undefined,
  };
}
