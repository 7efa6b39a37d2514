/** How a follower passes HTTP requests to the leader, and with whose rights. */
import { spawn } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http2";
import { type AddressInfo, connect, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { startNode } from "../../../../src/app/node/node.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { ACCESS, bearer } from "../../../support/access.ts";
import {
  type ApiOptions,
  claimed,
  follow,
  problem,
  sendTo,
  startApi,
} from "../../../support/http-api.ts";
import { reservePort, reservePorts } from "../../../support/processes/ports.ts";
import { bundle, type Issued, issue, pair } from "../../../support/wire/certificates.ts";

const NEXT = "POST /v1/sequences/shop/invoices/next";
const AS_SHOP = { headers: { "idempotency-key": "a", authorization: bearer("shop") } };
const GRANTED = { status: 200, body: { start: "0" } };

async function startPair(ofLeader: ApiOptions = {}, ofFollower = ofLeader) {
  const leader = await startApi(ofLeader);
  return { leader, follower: await startApi(ofFollower, leader.server.address) };
}

test("a follower returns the leader's answers and refusals", async () => {
  const { leader, follower } = await startPair();
  expect((await follower.send("POST /v1/timestamps")).status).toBe(200);
  expect((await follower.send("GET /v1/frontier")).body.physicalMs).toBeGreaterThan(0);
  expect((await follower.send(NEXT, claimed("a", { first: 7 }))).body.start).toBe("7");
  expect((await leader.send(NEXT, claimed("a"))).body).toMatchObject({ start: "7", known: true });
  expect(await follower.send("POST /v1/leases/1/renew")).toMatchObject(
    problem(410, "TSO_LEASE_LOST"),
  );
  expect((await follower.send("GET /v1/sequences/none")).status).toBe(404);
});

test("requests that arrive together reach the leader in one write", async () => {
  const { leader, follower } = await startPair();
  const port = Number(follower.server.httpAddress?.split(":")[1]);
  const sockets = Array.from({ length: 8 }, () => connect(port, "127.0.0.1"));
  const sendAll = () =>
    Promise.all(
      sockets.map((socket) => {
        socket.write("POST /v1/timestamps HTTP/1.1\r\nhost: localhost\r\n\r\n");
        return once(socket, "data");
      }),
    );
  await sendAll(); // opens the connections
  const write = vi.spyOn(Socket.prototype, "write");
  onTestFinished(() => write.mockRestore());
  await sendAll();
  const forwarded = write.mock.calls.filter(([bytes]) => Buffer.from(bytes).includes("GetTs"));
  expect(forwarded.length).toBeLessThan(sockets.length / 2);
  expect(leader.server.serving.counters.requests).toBe(2 * sockets.length);
});

test("without a leader the answer is 503, even if two followers name each other", async () => {
  const { leader, follower } = await startPair();
  await follow(leader, follower.server.address ?? "");
  const alone = await startApi();
  alone.driver.loseLeader();
  await expect.poll(() => alone.server.state.type).toBe("not-serving");
  const lines = [NEXT, "POST /v1/timestamps", "GET /v1/frontier"];
  const sent = [follower, alone].flatMap(({ send }) => lines.map((l) => send(l, claimed("a"))));
  for (const answer of await Promise.all(sent)) {
    expect(answer).toMatchObject(problem(503, "TSO_NO_LEADER"));
    expect(answer.headers["retry-after"]).toBe("1");
  }
  expect(leader.server.serving.counters.requests).toBeLessThan(50);
});

test("a request waits for a new leader", async () => {
  const follower = await startApi({}, `127.0.0.1:${await reservePort()}`);
  // The follower takes over as soon as it has refused the first attempt.
  const method = follower.server.methods.find(({ path }) => path.endsWith("/ClaimSeq"));
  if (method === undefined || !("handle" in method)) throw new Error("no such method");
  const { handle } = method;
  method.handle = (request, call) => {
    method.handle = handle;
    handle(request, call);
    setImmediate(() => follower.driver.lead());
  };
  expect(await follower.send(NEXT, claimed("a"))).toMatchObject(GRANTED);
});

test("the outcome is unknown if the leader is lost during the call", async () => {
  const { leader, follower } = await startPair();
  await follower.send(NEXT, claimed("a"));
  const commit = Promise.withResolvers<"committed">();
  leader.driver.script(commit.promise);
  const answer = follower.send(NEXT, claimed("b"));
  await expect.poll(() => leader.server.serving.counters.requests).toBe(2);
  void leader.server.close({ graceMs: 0 });
  expect(await answer).toMatchObject(problem(503, "TSO_OUTCOME_UNKNOWN", "again", "unknown"));
  commit.resolve("committed");
});

test.each(["this node", "a third node"])(
  "requests leave a silent leader when %s has replaced it",
  async (successor) => {
    const silent = await listenSilently();
    const third = await startApi();
    const follower = await startApi({}, silent.address);
    const timestamp = follower.send("POST /v1/timestamps");
    const number = follower.send(NEXT, claimed("a"));
    await silent.hasCalls(2);

    if (successor === "this node") follower.driver.lead();
    else await follow(follower, third.server.address ?? "");
    expect((await timestamp).status).toBe(200);
    expect(await number).toMatchObject(
      problem(503, "TSO_OUTCOME_UNKNOWN", "another node has become the leader", "unknown"),
    );
    expect(await follower.send(NEXT, claimed("a"))).toMatchObject(GRANTED);
  },
);

/** A server that accepts calls and never answers them. */
async function listenSilently() {
  let calls = 0;
  const server = createServer().on("stream", (stream) => {
    calls += 1;
    stream.on("error", () => undefined);
  });
  server.on("session", (session) => onTestFinished(() => session.destroy()));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    hasCalls: (count: number) => expect.poll(() => calls).toBe(count),
  };
}

test("the leader checks a forwarded token against its own rules", async () => {
  const { leader, follower } = await startPair({ access: ACCESS });
  expect(await follower.send(NEXT, AS_SHOP)).toMatchObject(GRANTED);
  leader.server.setAccess({ shop: { ...ACCESS["shop"], take: ["other/"] } });
  expect(await follower.send(NEXT, AS_SHOP)).toMatchObject(problem(403, "TSO_DENIED", '"shop"'));
});

test("a token goes beyond loopback without TLS only if that is allowed", async () => {
  const leader = await startApi({ access: ACCESS });
  // This spelling counts as a host name, but resolves to the leader's loopback address.
  const named = leader.server.address?.replace("127.0.0.1", "127.1");
  const strict = await startApi({ access: ACCESS }, named);
  expect(await strict.send(NEXT, AS_SHOP)).toMatchObject(
    problem(500, "TSO_SERVER_ERROR", "--allow-tokens-without-tls"),
  );
  expect(leader.server.serving.counters.requests).toBe(0);
  const lenient = await startApi({ access: ACCESS, allowTokensWithoutTls: true }, named);
  expect(await lenient.send(NEXT, AS_SHOP)).toMatchObject(GRANTED);
});

test("a follower ignores the proxy of its environment", async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("https_proxy", `http://127.0.0.1:${await reservePort()}`);
  for (const name of ["no_proxy", "NO_PROXY"]) vi.stubEnv(name, "");
  const leader = await startApi();
  // A loopback address never goes through a proxy, so the leader needs a name.
  const { lookup } = dns;
  const resolver = vi
    .spyOn(dns, "lookup")
    .mockImplementation((_, ...rest) => lookup("127.0.0.1", ...rest));
  onTestFinished(() => resolver.mockRestore());
  const follower = await startApi({}, leader.server.address?.replace("127.0.0.1", "leader.test"));
  expect(await follower.send(NEXT, claimed("a"))).toMatchObject(GRANTED);
});

describe("with TLS", () => {
  const ca = issue("servers", { isCa: true });
  const clientCa = issue("clients", { isCa: true });
  const shared = issue("shared", { by: ca });
  const other = issue("other", { by: ca });
  const till = issue("till", { by: clientCa, host: "till.example" });
  const blog = issue("blog", { by: clientCa, host: "blog.example" });
  const access = {
    ...ACCESS,
    till: { certificates: ["till.example"], take: ["shop/"] },
    writer: { certificates: ["blog.example"], take: ["blog/"] },
  };
  const mutual = (own: Issued) => ({ ...pair(own), clientCa: bundle(clientCa, ca) });
  const as = (user: Issued, headers = {}) => ({
    headers: { "idempotency-key": "a", ...headers },
    tls: { ca: ca.cert, ...pair(user) },
  });
  const withToken = { ...AS_SHOP, tls: { ca: ca.cert } };

  test("nodes that share a certificate need no CA", async () => {
    const { follower } = await startPair({ access, tls: pair(shared) });
    expect(await follower.send(NEXT, withToken)).toMatchObject(GRANTED);
  });

  test("a leader with another certificate is trusted once its CA is appended", async () => {
    const { follower } = await startPair({ tls: pair(other) }, { tls: pair(shared) });
    expect(await follower.send(NEXT, withToken)).toMatchObject(
      problem(503, "TSO_NO_LEADER", "add its CA to the end of this node's tls.cert"),
    );
    follower.server.renewTls(pair(shared, ca));
    expect(await follower.send(NEXT, withToken)).toMatchObject(GRANTED);
  });

  test.each([
    ["NODE_EXTRA_CA_CERTS", []],
    ["SSL_CERT_FILE", ["--use-openssl-ca"]],
  ])("a follower trusts the CAs that its process has from %s", async (variable, flags) => {
    const directory = mkdtempSync(join(tmpdir(), "tsoracle-http-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const file = join(directory, "ca.pem");
    writeFileSync(file, ca.cert);
    const leader = await startApi({ tls: pair(other) });
    const dist = new URL("../../../../dist", import.meta.url);
    const { cert, key } = pair(shared);
    const program = `
      import { memoryDriver } from "${dist}/index.js";
      import { OracleServer } from "${dist}/server/index.js";
      const driver = memoryDriver({ leads: false });
      const tls = ${JSON.stringify({ cert: `${cert}`, key: `${key}` })};
      const listen = "127.0.0.1:0";
      const server = await OracleServer.start({ driver, tls, listen, httpListen: listen });
      driver.follow({ epoch: 1n, endpoint: "${leader.server.address}" });
      process.stdout.write(server.httpAddress);`;
    const follower = spawn(process.execPath, [...flags, "--input-type=module", "-e", program], {
      env: { [variable]: file },
      stdio: ["ignore", "pipe", "inherit"],
    });
    onTestFinished(() => void follower.kill("SIGKILL"));
    const [address] = await once(follower.stdout, "data");
    expect(await sendTo(`${address}`, NEXT, withToken)).toMatchObject(GRANTED);
  });

  test("forwarding does not extend the trust of the rest of the process", async () => {
    const { follower } = await startPair({ tls: pair(shared, ca) });
    expect(await follower.send(NEXT, withToken)).toMatchObject(GRANTED);
    await expect(fetch(`https://${follower.server.httpAddress}/v1/frontier`)).rejects.toMatchObject(
      {
        cause: { code: "SELF_SIGNED_CERT_IN_CHAIN" },
      },
    );
  });

  test("the leader's host name is verified", async () => {
    const tls = pair(issue("elsewhere", { by: ca, host: "elsewhere.example" }));
    const { leader, follower } = await startPair({ tls }, { tls: pair(shared, ca) });
    expect(await follower.send(NEXT, withToken)).toMatchObject(
      problem(503, "TSO_NO_LEADER", "the host that the leader advertises"),
    );
    expect(leader.server.serving.counters.requests).toBe(0);
  });

  test("a renewal reaches the HTTP port", async () => {
    const { server, send } = await startApi({ tls: pair(issue("self-signed")) });
    await expect(send(NEXT, withToken)).rejects.toThrow("self-signed");
    server.renewTls(pair(shared));
    expect(await send(NEXT, withToken)).toMatchObject(GRANTED);
  });

  test("a certificate's user keeps the same rights, whatever tsoracle-user says", async () => {
    const { leader, follower } = await startPair({ access, tls: mutual(shared) });
    const header = { "tsoracle-user": "till" };
    for (const { send } of [leader, follower]) {
      expect(await send(NEXT, as(blog, header))).toMatchObject(
        problem(403, "TSO_DENIED", '"writer"'),
      );
      expect((await send(NEXT, as(shared, header))).status).toBe(401);
      await expect(send(NEXT, withToken)).rejects.toThrow();
    }
    expect(await follower.send(NEXT, as(till))).toMatchObject(GRANTED);
    leader.server.setAccess({ till: { certificates: ["till.example"] } });
    expect(await follower.send(NEXT, as(till))).toMatchObject(problem(403, "TSO_DENIED", '"till"'));
  });

  test("a separate client CA needs the servers' CA beside it, and the error says so", async () => {
    const tls = { ...pair(shared), clientCa: clientCa.cert };
    const { leader, follower } = await startPair({ access, tls });
    expect(await follower.send(NEXT, as(till))).toMatchObject(
      problem(503, "TSO_NO_LEADER", "--tls-client-ca"),
    );
    leader.server.renewTls(mutual(shared));
    await expect.poll(() => follower.send(NEXT, as(till))).toMatchObject(GRANTED);
  });

  test("a node with its own certificate needs the right to forward", async () => {
    const { leader, follower } = await startPair(
      { access, tls: mutual(shared) },
      { access, tls: mutual(other) },
    );
    const node = { certificates: ["other"], take: [""] };
    leader.server.setAccess({ ...access, node });
    expect(await follower.send(NEXT, as(till))).toMatchObject(
      problem(403, "TSO_DENIED", '"forward"'),
    );
    leader.server.setAccess({ ...access, node: { ...node, forward: true } });
    expect(await follower.send(NEXT, as(till))).toMatchObject(GRANTED);
  });

  test("a follower without rules does not lend its certificate's rights to callers", async () => {
    const tls = mutual(shared);
    const node = { certificates: ["shared"], take: [""] };
    const { follower } = await startPair({ access: { ...access, node }, tls }, { tls });
    expect(await follower.send(NEXT, as(blog))).toMatchObject(problem(401, "TSO_UNAUTHENTICATED"));
  });
});

test("every node of an application's cluster answers", async () => {
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-http-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const ports = await reservePorts(6);
  const ids = [1, 2, 3];
  const peers = ids.map((id) => `${id}=127.0.0.1:${ports[id - 1]}`).join(",");
  const start = async (id: number) => {
    const node = await startNode({
      id,
      peers,
      init: true,
      machines: {},
      directory: join(directory, `${id}`),
      logger: silentLogger,
      access: ACCESS,
      oracle: { listen: `127.0.0.1:${ports[id + 2]}`, httpListen: "127.0.0.1:0" },
    });
    onTestFinished(() => node.close());
    return node.server.httpAddress ?? "";
  };
  for (const [index, address] of (await Promise.all(ids.map(start))).entries()) {
    const headers = { ...AS_SHOP.headers, "idempotency-key": `order-${index}` };
    await expect
      .poll(async () => (await sendTo(address, NEXT, { headers })).body.start)
      .toBe(`${index}`);
  }
});
