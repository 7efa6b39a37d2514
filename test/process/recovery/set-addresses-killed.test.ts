/** `tsoracle set-addresses` is killed before each of its steps on disk, and repeated. */

import { cpSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { readNewAddresses } from "../../../src/paxos/storage/new-addresses.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { grpcTransport } from "../../../src/paxos/transport/grpc.ts";
import type { PeerTransport } from "../../../src/paxos/transport/transport.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const NODE = 1 as NodeId;
const CLUSTER = "c".repeat(32);

const processes = new Processes();
/** Another node, so that the address which the command asks at belongs to this test. */
let other: PeerTransport;
let root: string;
beforeAll(async () => {
  other = await grpcTransport({ listen: "127.0.0.1:0" })(identityOf(2), new ReceivedLog());
  root = processes.directory();
  const storage = await openWal({ directory: join(root, "node"), node: NODE });
  const founders = [{ id: NODE, storageId: storage.storageId, address: other.address }];
  const charter = { clusterId: CLUSTER, founders };
  await storage.found({ type: "pledged", charter });
  await storage.found({ type: "formed", charter });
  await storage.close();
});
afterAll(async () => {
  await other.close();
  await processes.end();
});

test.skipIf(isMissing("strace")).each([
  ["unlink", "ADDRESSES.tmp", false],
  ["openat", "ADDRESSES.tmp", false],
  ["pwrite64", "ADDRESSES.tmp", false],
  ["fdatasync", "ADDRESSES.tmp", false],
  ["rename", "ADDRESSES.tmp", false],
  ["fsync", ".", true],
])("killed before %s of %s", async (call, name, isThere) => {
  const directory = join(processes.directory(), "node");
  cpSync(join(root, "node"), directory, { recursive: true });
  const command = ["set-addresses", "--data-dir", directory, "--peers", `1=${other.address}`];
  const written = { clusterId: CLUSTER, version: 1, list: [{ id: NODE, address: other.address }] };

  const strace = ["strace", "-f", "-qq", "-o", "/dev/null", "-P", join(directory, name)];
  const inject = ["-e", `trace=${call}`, "-e", `inject=${call}:signal=SIGKILL`];
  const killed = await processes.run(command, {
    wrapper: [...strace, ...inject],
    env: { UV_USE_IO_URING: "0" },
  });
  expect(killed).toMatchObject({ signal: "SIGKILL", stdout: "", stderr: "" });
  expect(await readNewAddresses(nodeDisk, directory)).toEqual(isThere ? written : undefined);

  expect(await processes.run(command)).toMatchObject({ code: 0, stderr: "" });
  expect(await readNewAddresses(nodeDisk, directory)).toEqual(written);
  const storage = await openWal({ directory, node: NODE });
  expect(storage.newAddresses).toEqual(written);
  await storage.close();
});
