/**
 * Connections over real sockets: direct, through a proxy, encrypted, and every way in which they
 * fail.
 */
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import {
  type AddressInfo,
  connect,
  createServer as createTcpServer,
  type Server,
  type Socket,
} from "node:net";
import { createServer as createTlsServer, type TlsOptions } from "node:tls";
import { afterEach, describe, expect, test } from "vitest";
import { type Dialled, type DialOptions, dial } from "../../../../src/lib/net/dial.ts";
import type { HttpProxy } from "../../../../src/lib/net/proxy.ts";
import { type ClientTls, clientSecurity } from "../../../../src/lib/net/tls.ts";
import { readPem } from "../../../support/tls-fixtures.ts";

const trusting: ClientTls = { ca: readPem("authority.pem") };

const ends: (() => void)[] = [];
afterEach(() => {
  for (const end of ends.splice(0)) end();
});

/** Everything that `server` accepts is closed after the test. */
async function listening(server: Server, host = "127.0.0.1"): Promise<number> {
  const sockets = new Set<Socket>();
  server.on("connection", (socket: Socket) => {
    sockets.add(socket);
    socket.on("error", () => undefined);
  });
  server.listen(0, host);
  await once(server, "listening");
  ends.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return (server.address() as AddressInfo).port;
}

const tcp = (onSocket: (socket: Socket) => void = () => undefined): Promise<number> =>
  listening(createTcpServer(onSocket));

const tls = (
  options: TlsOptions = {},
  onSocket: (socket: Socket) => void = () => undefined,
): Promise<number> =>
  listening(
    createTlsServer(
      {
        cert: readPem("server.pem"),
        key: readPem("server.key"),
        ALPNProtocols: ["h2"],
        ...options,
      },
      onSocket,
    ),
  );

/** A port at which nothing listens. */
async function closedPort(): Promise<number> {
  const server = createTcpServer();
  const port = await listening(server);
  server.close();
  await once(server, "close");
  return port;
}

/** `secured` is what a client's `tls` is; without it the connection is plain. */
function dialled(
  port: number,
  options: Partial<Omit<DialOptions, "tls">> & { readonly secured?: ClientTls } = {},
): Promise<Dialled> {
  const { secured, ...rest } = options;
  const security = secured === undefined ? undefined : clientSecurity(secured);
  return new Promise((resolve) => {
    dial({ host: "127.0.0.1", port, tls: security, proxy: undefined, ...rest }, (result) => {
      if (result.type === "connected") ends.push(() => result.socket.destroy());
      resolve(result);
    });
  });
}

async function failure(...args: Parameters<typeof dialled>): Promise<string> {
  const result = await dialled(...args);
  return result.type === "failed" ? result.details : "it was connected";
}

/**
 * What comes through a new connection until its other side ends it; the listeners are attached in
 * `done`, as a caller has to.
 */
function received(options: DialOptions, attach: "data" | "readable" | "resume"): Promise<string> {
  return new Promise((resolve, reject) => {
    dial(options, (result) => {
      if (result.type === "failed") return reject(new Error(result.details));
      const { socket } = result;
      let text = "";
      const add = (chunk: unknown): void => {
        text += chunk ?? "";
      };
      if (attach === "readable") socket.on("readable", () => add(socket.read()));
      else socket.on("data", add);
      if (attach === "resume") socket.resume();
      socket.on("error", reject).on("close", () => resolve(text));
    });
  });
}

interface ProxyServer {
  readonly proxy: HttpProxy;
  readonly name: string;
  /** Heads of the requests it had. */
  readonly requests: string[];
}

/** Ends each connection with `answer`, or, where that is a port, opens a tunnel to it. */
async function proxyServer(answer: string | number): Promise<ProxyServer> {
  const requests: string[] = [];
  const port = await tcp((socket) => {
    socket.once("data", (request) => {
      requests.push(request.toString("latin1"));
      if (typeof answer === "string") return void socket.end(answer, "latin1");
      const upstream = connect(answer, "127.0.0.1", () => {
        socket.write("HTTP/1.1 200 Connection established\r\nVia: test\r\n\r\n");
        socket.pipe(upstream).pipe(socket);
      });
      upstream.on("error", () => socket.destroy());
    });
  });
  return {
    proxy: { host: "127.0.0.1", port, authorization: undefined },
    name: `proxy 127.0.0.1:${port}`,
    requests,
  };
}

describe("a plain connection", () => {
  test("is made to a name, whichever of its addresses answers", async () => {
    for (const { address } of await lookup("localhost", { all: true })) {
      const port = await listening(createTcpServer(), address);
      expect(await dialled(port, { host: "localhost" }), address).toMatchObject({
        type: "connected",
      });
    }
  });

  test.each(["data", "readable", "resume"] as const)(
    "loses nothing of a server that speaks first and leaves (%s)",
    async (attach) => {
      const text = "x".repeat(300_000);
      const port = await tcp((socket) => socket.end(text));
      expect(
        await received({ host: "127.0.0.1", port, tls: undefined, proxy: undefined }, attach),
      ).toBe(text);
    },
  );

  test("fails with the cause if nothing listens", async () => {
    const port = await closedPort();
    expect(await failure(port)).toBe(`connect ECONNREFUSED 127.0.0.1:${port}`);
    expect(await failure(port, { host: "localhost" })).toContain("ECONNREFUSED");
  });

  test("fails with the cause if the name cannot be resolved", async () => {
    expect(await failure(50_551, { host: "no-such-host.invalid" })).toMatch(
      /^name not found \(ENOTFOUND\)$|^name lookup failed.* \(EAI_AGAIN\)$/,
    );
  });
});

describe("cancelling", () => {
  test("closes a connection that is being made, and nothing is called back", async () => {
    const server = createTcpServer();
    const port = await listening(server);
    const opened = once(server, "connection");
    const security = clientSecurity(trusting);
    const giveUp = dial({ host: "127.0.0.1", port, tls: security, proxy: undefined }, () =>
      expect.unreachable("it was given up"),
    );
    const [socket]: Socket[] = await opened;
    const closed = once(socket?.resume() ?? server, "close");
    giveUp();
    giveUp();
    await closed;
  });

  test("does nothing to a connection that was made", async () => {
    const port = await tcp((socket) => socket.pipe(socket));
    const { promise, resolve } = Promise.withResolvers<Dialled>();
    const giveUp = dial({ host: "127.0.0.1", port, tls: undefined, proxy: undefined }, resolve);
    const result = await promise;
    giveUp();
    if (result.type === "failed") return expect.unreachable(result.details);
    result.socket.end("still here");
    expect(String(await once(result.socket, "data"))).toBe("still here");
  });
});

describe("an encrypted connection", () => {
  test("speaks HTTP/2, and tells the server a name but no address", async () => {
    const names: unknown[] = [];
    const port = await tls({}, (socket) => names.push(Reflect.get(socket, "servername")));
    expect(await dialled(port, { secured: trusting })).toMatchObject({
      type: "connected",
      socket: { alpnProtocol: "h2", authorized: true },
    });
    expect(
      await dialled(port, { secured: { ...trusting, serverName: "localhost" } }),
    ).toMatchObject({ type: "connected" });
    await expect.poll(() => names).toEqual([false, "localhost"]);
  });

  test.each(["data", "readable", "resume"] as const)(
    "loses nothing of a server that speaks first and leaves (%s)",
    async (attach) => {
      const text = "x".repeat(300_000);
      const port = await tls({}, (socket) => socket.end(text));
      expect(
        await received(
          { host: "127.0.0.1", port, tls: clientSecurity(trusting), proxy: undefined },
          attach,
        ),
      ).toBe(text);
    },
  );

  test.each<[string, TlsOptions, ClientTls, string | RegExp]>([
    [
      "another authority",
      {},
      { ca: readPem("stranger.pem") },
      /^its certificate is not signed by a trusted CA \([A-Z_]+\): add its CA to tls\.ca /,
    ],
    [
      "an authority that the system does not know",
      {},
      {},
      /^its certificate is not signed by a trusted CA/,
    ],
    [
      "another name",
      {},
      { ...trusting, serverName: "a.example" },
      /^its certificate is for another name: .*a\.example.*DNS:localhost/,
    ],
    [
      "no ALPN",
      { ALPNProtocols: undefined },
      trusting,
      "it does not speak HTTP/2 over TLS: it chose no protocol (ALPN)",
    ],
    [
      "another protocol",
      { ALPNProtocols: ["http/1.1"] },
      trusting,
      /^it does not speak HTTP\/2 over TLS \(ERR_SSL_/,
    ],
    [
      "no version of TLS in common",
      { maxVersion: "TLSv1.1", minVersion: "TLSv1", ciphers: "ALL:@SECLEVEL=0" },
      trusting,
      /^it refused the TLS connection: protocol version/,
    ],
  ])("is refused: %s", async (_, server, client, expected) => {
    const details = await failure(await tls(server), { secured: client });
    if (typeof expected === "string") expect(details).toBe(expected);
    else expect(details).toMatch(expected);
  });

  test("is not made with a server that does not speak TLS, or closes", async () => {
    const plain = await tcp((socket) => socket.write("HTTP/1.1 400 Bad Request\r\n\r\n"));
    expect(await failure(plain, { secured: trusting })).toBe(
      "it does not speak TLS (ERR_SSL_WRONG_VERSION_NUMBER): connect without tls (--client-tls-ca, https://), or start the server with --tls-cert",
    );
    const closing = await tcp((socket) => socket.end());
    expect(await failure(closing, { secured: trusting })).toBe(
      "it reset the connection (ECONNRESET)",
    );
  });

  test("presents a client certificate on request, or reports that one is required", async () => {
    const port = await tls({
      requestCert: true,
      rejectUnauthorized: true,
      ca: readPem("authority.pem"),
      maxVersion: "TLSv1.2",
    });
    expect(
      await dialled(port, {
        secured: { ...trusting, cert: readPem("client.pem"), key: readPem("client.key") },
      }),
    ).toMatchObject({ type: "connected" });
    expect(await failure(port, { secured: trusting })).not.toBe("it was connected");
  });
});

describe("through a proxy", () => {
  test("the server is named to the proxy, with the credentials", async () => {
    const port = await tcp((socket) => socket.end("hello"));
    const { proxy, requests } = await proxyServer(port);
    const through = { ...proxy, authorization: "Basic YTpi" };
    expect(
      await received(
        { host: "oracle.invalid", port: 50_551, tls: undefined, proxy: through },
        "data",
      ),
    ).toBe("hello");
    expect(await received({ host: "fd00::1", port: 50_551, tls: undefined, proxy }, "data")).toBe(
      "hello",
    );
    expect(requests).toEqual([
      "CONNECT oracle.invalid:50551 HTTP/1.1\r\nHost: oracle.invalid:50551\r\nProxy-Authorization: Basic YTpi\r\n\r\n",
      "CONNECT [fd00::1]:50551 HTTP/1.1\r\nHost: [fd00::1]:50551\r\n\r\n",
    ]);
  });

  test.each(["data", "readable", "resume"] as const)(
    "nothing is lost that comes with the proxy's answer (%s)",
    async (attach) => {
      const text = "x".repeat(300_000);
      const { proxy } = await proxyServer(`HTTP/1.1 200 OK\r\n\r\n${text}`);
      expect(
        await received({ host: "oracle.invalid", port: 1, tls: undefined, proxy }, attach),
      ).toBe(text);
    },
  );

  test("TLS is between client and server, whose name is checked", async () => {
    const port = await tls({}, (socket) => socket.end("hello"));
    const { proxy, name } = await proxyServer(port);
    expect(
      await received({ host: "localhost", port, tls: clientSecurity(trusting), proxy }, "data"),
    ).toBe("hello");
    for (const host of ["oracle.invalid", "10.0.0.1"]) {
      const details = await failure(port, { host, proxy, secured: trusting });
      expect(details).toContain(`its certificate is for another name: `);
      expect(details).toContain(host);
      expect(details).toContain(`, through ${name}`);
    }
  });

  test.each<[answer: string, details: string]>([
    ["HTTP/1.1 403 Forbidden\r\nContent-Type: text/html\r\n\r\n<html>", " refused: 403 Forbidden"],
    [
      "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n",
      " refused: 407 Proxy Authentication Required",
    ],
    ["220 mail.example ESMTP\r\n", " did not respond as an HTTP proxy"],
    [`HTTP/1.1 200 OK\r\nA: ${"x".repeat(20_000)}`, " did not respond as an HTTP proxy"],
    ["HTTP/1.1 200 OK\r\nA: b\r\n", ": it closed the connection"],
    ["", ": it closed the connection"],
  ])("the error names a proxy that answers %j", async (answer, details) => {
    const { proxy, name } = await proxyServer(answer);
    expect(await failure(1, { host: "oracle.invalid", proxy })).toBe(`${name}${details}`);
  });

  test("the error names a proxy that is unreachable", async () => {
    const port = await closedPort();
    const proxy = { host: "127.0.0.1", port, authorization: undefined };
    expect(await failure(1, { host: "oracle.invalid", proxy })).toBe(
      `proxy 127.0.0.1:${port}: connect ECONNREFUSED 127.0.0.1:${port}`,
    );
  });
});
