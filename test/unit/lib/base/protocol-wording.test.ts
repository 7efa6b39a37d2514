/** Clients, peers and stored logs depend on these words. If a test fails, restore the wording. */
import { expect, test } from "vitest";
import { conceal, markRaisedIn } from "../../../../src/app/calls/concealment.ts";
import { OUTDATED } from "../../../../src/app/losses/messages.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import {
  BECAUSE_OF_MIGRATION,
  DENIED_USER,
  IN_THE_FUTURE,
  isLeaseGone,
  NOT_LEADER,
  OUTCOME_UNKNOWN,
  OVERLOAD,
  RUST_WORDS,
  readTtlFloor,
  STORE_UNAVAILABLE,
} from "../../../../src/lib/base/protocol-wording.ts";
import { createInactive } from "../../../../src/machine/transaction.ts";
import { DESCRIBED_PROCESS } from "../../../../src/paxos/transport/peer-admission.ts";

test.each([
  ["not leader", NOT_LEADER],
  ["not leader: the store is unavailable: ", STORE_UNAVAILABLE],
  ["overloaded", OVERLOAD],
  ['user "', DENIED_USER],
  ["lies in the future", IN_THE_FUTURE],
  ["the outcome is unknown", OUTCOME_UNKNOWN],
  ["because the migration to version", BECAUSE_OF_MIGRATION],
  ["leases are not supported", RUST_WORDS.noLeases],
  ["lease format not yet activated", RUST_WORDS.inactiveLeases],
  ["not yet activated", RUST_WORDS.inactiveFormat],
  ["command add of machine crm is not active", createInactive("crm", "add").detail],
  [
    "the cluster has stopped issuing, because its data is older than an archive. Its status has the details: see docs/operations/application-recovery.md#if-the-data-is-outdated",
    OUTDATED.detail,
  ],
])("the wording %j is unchanged", (expected, current) => {
  expect(current).toBe(expected);
});

test("a server's refusals of lease calls are understood", () => {
  expect(isLeaseGone("unknown lease id 7")).toBe(true);
  expect(isLeaseGone("lease 7 expired at 9 ms; acquire a new lease")).toBe(true);
  expect(isLeaseGone("lease 7 was superseded by holder epoch 2")).toBe(false);
  expect(readTtlFloor("ttl_ms 1 outside server bounds [5000, 300000]")).toBe(5_000);
  expect(readTtlFloor("not leader")).toBeUndefined();
});

test("a peer's refusal identifies its node and its disk", () => {
  const [found] = "node 2 (disk 0123abcd, process 5)".matchAll(DESCRIBED_PROCESS);
  expect(found?.slice(1)).toEqual(["2", "0123abcd"]);
});

test.each([
  ["it was stopped after running for 10000 ms", "10000 ms"],
  ["the token 'SECRET' is damaged, or is not from a page of rows", "page token"],
  ["a bound of table rows has the string 'SECRET'", "another type"],
  ["a key of table rows contains SECRET", "unsupported type"],
  ["index byPhone of table rows is not built yet", "byPhone"],
  ["index byPhone of table rows cannot be built: SECRET", "byPhone"],
  ["table rows of machine crm belongs to version 2, but version 1 is active", "not migrated"],
  ["the result has 300000 bytes when encoded, but the limit is 262144", "262144"],
  ["it would grow the state to 2000000 bytes of memory", "maxStateBytes"],
  ["its 9 writes need 2000000 bytes of memory", "too much memory"],
  ['sequence "SECRET" was refused: key-limit', "sequence"],
])("the stored failure %j is explained without its data", (stored, reason) => {
  for (const prefix of ["add was rolled back", "add failed"]) {
    const { detail } = conceal(new OracleError("TSO_COMMAND_FAILED", `${prefix}: ${stored}`));
    expect(detail).toContain(reason);
    expect(detail).not.toContain("SECRET");
  }
});

test("a stored violation of a unique index is reported without its values", () => {
  const stored = "unique index byPhone of table rows already has [ 'SECRET' ]";
  const { detail } = conceal(markRaisedIn("add", new OracleError("TSO_COMMAND_REFUSED", stored)));
  expect(detail).toContain("byPhone");
  expect(detail).not.toContain("SECRET");
});
