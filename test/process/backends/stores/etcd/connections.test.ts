/** The connections to a real etcd member, through a relay that can stop responding. */
import dns from "node:dns";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { EtcdError, notApplied } from "../../../../../src/backends/stores/etcd/failures.ts";
import { EtcdMembers } from "../../../../../src/backends/stores/etcd/members.ts";
import {
  put,
  rangeRequest,
  transaction,
} from "../../../../../src/backends/stores/etcd/transactions.ts";
import { GrpcMember, METHODS } from "../../../../../src/backends/stores/etcd/wire.ts";
import { type ClientSecurity, clientSecurity } from "../../../../../src/lib/net/tls.ts";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const KEY = Buffer.from("/k");
/** Only a hang takes this long. */
const PATIENT = { timeoutMs: 60_000 };

describe.skipIf(isMissing("etcd"))("a connection to etcd", () => {
  let etcd: EtcdCluster;
  let endpoint: string;
  let port: number;
  const closing: (() => void)[] = [];

  beforeAll(async () => {
    etcd = await EtcdCluster.start({ members: 1 });
    [endpoint = ""] = etcd.endpoints;
    port = Number(endpoint.split(":")[1]);
    await read(open(endpoint));
  });
  afterEach(() => {
    for (const close of closing.splice(0)) close();
    vi.unstubAllEnvs();
    vi.restoreAllMocks();
  });
  afterAll(() => etcd.close());

  function open(address: string, tls?: () => ClientSecurity): EtcdMembers {
    const members = new EtcdMembers([new GrpcMember(address, tls)], undefined);
    closing.push(() => members.close());
    return members;
  }

  const read = (members: EtcdMembers): Promise<unknown> =>
    members.callWithRetry(METHODS.range, rangeRequest(KEY), PATIENT);

  const pass = (socket: Socket): void =>
    void socket.pipe(connect(port, "127.0.0.1").on("error", () => undefined)).pipe(socket);

  /** Returns the address of a server, and the connections that it has accepted. */
  async function relay(accept: (socket: Socket, index: number) => void) {
    const sockets: Socket[] = [];
    const server = createServer((socket) => {
      closing.push(() => socket.destroy());
      accept(
        socket.on("error", () => undefined),
        sockets.push(socket) - 1,
      );
    }).listen(0, "127.0.0.1");
    closing.push(() => server.close());
    await once(server, "listening");
    return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, sockets };
  }

  test("an attempt that gets no response is abandoned", async () => {
    const { address, sockets } = await relay((socket, index) =>
      index === 0 ? socket.resume() : pass(socket),
    );
    await read(open(address));
    await until("the first connection is closed", () => sockets[0]?.closed || undefined);
  });

  test("one that stops responding is replaced while its calls still wait", async () => {
    const { address, sockets } = await relay(pass);
    const members = open(address);
    await read(members);
    sockets[0]?.unpipe().resume();
    let isWaiting = true;
    void members.call(METHODS.range, rangeRequest(KEY), PATIENT).catch(() => {
      isWaiting = false;
    });
    await read(members);
    expect(isWaiting, "the keepalive has not closed the connection").toBe(true);
  });

  test("close ends the calls, and the sockets of unfinished handshakes", async () => {
    const { address, sockets } = await relay((socket) => socket.resume());
    const members = open(address, () => clientSecurity({}));
    const forever = 3_600_000;
    const reading = members
      .callWithRetry(METHODS.range, rangeRequest(KEY), { timeoutMs: forever, attemptMs: forever })
      .catch(String);
    const versions = members.versions(forever);
    await until("both have connected", () => sockets.length >= 2 || undefined);
    members.close();
    expect(await reading).toContain("closed by the client");
    expect(await versions).toEqual([undefined]);
    await until("all are closed", () => sockets.every(({ closed }) => closed) || undefined);
    await expect(read(members)).rejects.toThrow("closed by the client");
  });

  test("the proxy is used for other machines only", async () => {
    const asked: string[] = [];
    const proxy = await relay((socket) =>
      socket.once("data", (head) => {
        asked.push(String(head).split(" ", 2).join(" "));
        socket.write("HTTP/1.1 200 OK\r\n\r\n");
        pass(socket);
      }),
    );
    vi.stubEnv("grpc_proxy", `http://${proxy.address}`);
    vi.stubEnv("no_grpc_proxy", "other.invalid");
    await read(open(endpoint));
    expect(asked).toEqual([]);
    const members = open("etcd.invalid:2379");
    await read(members);
    expect(await members.versions(PATIENT.timeoutMs)).toEqual([expect.arrayContaining([3])]);
    expect(new Set(asked)).toEqual(new Set(["CONNECT etcd.invalid:2379"]));
  });

  test("the name is looked up for each attempt", async () => {
    vi.stubEnv("no_grpc_proxy", "*");
    let lookups = 0;
    type Done = (error: Error | null, found?: dns.LookupAddress[]) => void;
    const lookup = (_name: string, _options: object, done: Done): void =>
      void setImmediate(() => {
        if (++lookups < 3) done(Object.assign(new Error("unknown"), { code: "ENOTFOUND" }));
        else done(null, [{ address: "127.0.0.1", family: 4 }]);
      });
    vi.spyOn(dns, "lookup").mockImplementation(lookup as never);
    await read(open(`etcd.invalid:${port}`));
    expect(lookups).toBeGreaterThanOrEqual(3);
  });

  test("TLS settings that cannot be loaded fail the attempt, with the reason", async () => {
    const members = open(endpoint, () => {
      throw new Error("the vault is sealed");
    });
    await expect(members.call(METHODS.range, rangeRequest(KEY), PATIENT)).rejects.toMatchObject({
      message: expect.stringContaining("the vault is sealed"),
      isTransient: true,
    });
  });

  // etcd has one limit for requests, and a higher one for gRPC messages.
  test.each([1_700_000, 4_000_000])("a write of %i bytes is refused as too large", async (size) => {
    const write = transaction([], [put(KEY, Buffer.alloc(size))], []);
    const error = await open(endpoint)
      .call(METHODS.txn, write, PATIENT)
      .catch((failure: unknown) => failure);
    expect(error).toMatchObject({ fate: "refused" });
    expect(error instanceof EtcdError && notApplied(error)).toMatchObject({ isTooLarge: true });
  });
});
