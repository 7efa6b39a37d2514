import { expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { PeerSessions, SESSIONS_MAX } from "../../../src/paxos/transport/peer-sessions.ts";

const one = 1 as NodeId;
const two = 2 as NodeId;

test("a process stays accepted until another one claims its disk", () => {
  const sessions = new PeerSessions();
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("accepted");
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("accepted");
  expect(sessions.admit({ node: two, storageId: "b", boot: 3, nonce: 8 })).toBe("accepted");
  expect(sessions.accepted({ node: one, storageId: "a" })).toMatchObject({ boot: 3, nonce: 7 });
});

test("a later process replaces the one before it, which is then refused", () => {
  const sessions = new PeerSessions();
  sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(sessions.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("older-boot");
  expect(sessions.accepted({ node: one, storageId: "a" })).toMatchObject({ boot: 4, nonce: 9 });
});

test("two processes with one boot count are both refused, until one is restarted", () => {
  const sessions = new PeerSessions();
  sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 8 })).toBe(
    "duplicate-process",
  );
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe(
    "duplicate-process",
  );
  expect(sessions.accepted({ node: one, storageId: "a" })).toBeUndefined();
  expect(sessions.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 8 })).toBe("older-boot");
});

test("boot counts of other disks do not matter: a node is accepted again after a start on a wrong directory", () => {
  const sessions = new PeerSessions();
  sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(sessions.admit({ node: one, storageId: "wrong", boot: 9, nonce: 8 })).toBe("accepted");
  expect(sessions.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(sessions.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("older-boot");
});

test("disks beyond the limit are refused, known ones are still accepted", () => {
  const sessions = new PeerSessions();
  for (let disk = 0; disk < SESSIONS_MAX; disk++) {
    expect(sessions.admit({ node: one, storageId: `${disk}`, boot: 1, nonce: 1 })).toBe("accepted");
  }
  expect(sessions.admit({ node: one, storageId: "one more", boot: 1, nonce: 1 })).toBe(
    "too-many-disks",
  );
  expect(sessions.accepted({ node: one, storageId: "one more" })).toBeUndefined();
  expect(sessions.admit({ node: one, storageId: "0", boot: 2, nonce: 2 })).toBe("accepted");
});
