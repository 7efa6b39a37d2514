import { expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { KNOWN_DISKS_MAX, KnownProcesses } from "../../../src/paxos/transport/known-processes.ts";

const one = 1 as NodeId;
const two = 2 as NodeId;

test("a process stays accepted until another one is seen on its disk", () => {
  const processes = new KnownProcesses();
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("accepted");
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("accepted");
  expect(processes.admit({ node: two, storageId: "b", boot: 3, nonce: 8 })).toBe("accepted");
  expect(processes.accepted({ node: one, storageId: "a" })).toMatchObject({ boot: 3, nonce: 7 });
});

test("a later process replaces the one before it, which is then refused", () => {
  const processes = new KnownProcesses();
  processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(processes.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("older-boot");
  expect(processes.accepted({ node: one, storageId: "a" })).toMatchObject({ boot: 4, nonce: 9 });
});

test("two processes with one boot count are both refused, until one is restarted", () => {
  const processes = new KnownProcesses();
  processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 8 })).toBe(
    "duplicate-process",
  );
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe(
    "duplicate-process",
  );
  expect(processes.accepted({ node: one, storageId: "a" })).toBeUndefined();
  expect(processes.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 8 })).toBe("older-boot");
});

test("boot counts of other disks do not matter: a node is accepted again after a start on a wrong directory", () => {
  const processes = new KnownProcesses();
  processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 });
  expect(processes.admit({ node: one, storageId: "wrong", boot: 9, nonce: 8 })).toBe("accepted");
  expect(processes.admit({ node: one, storageId: "a", boot: 4, nonce: 9 })).toBe("accepted");
  expect(processes.admit({ node: one, storageId: "a", boot: 3, nonce: 7 })).toBe("older-boot");
});

test("disks beyond the limit are refused, known ones are still accepted", () => {
  const processes = new KnownProcesses();
  for (let disk = 0; disk < KNOWN_DISKS_MAX; disk++) {
    expect(processes.admit({ node: one, storageId: `${disk}`, boot: 1, nonce: 1 })).toBe(
      "accepted",
    );
  }
  expect(processes.admit({ node: one, storageId: "one more", boot: 1, nonce: 1 })).toBe(
    "too-many-disks",
  );
  expect(processes.accepted({ node: one, storageId: "one more" })).toBeUndefined();
  expect(processes.admit({ node: one, storageId: "0", boot: 2, nonce: 2 })).toBe("accepted");
});
