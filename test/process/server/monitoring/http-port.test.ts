/** The port for metrics and health, before readers that are slow, wrong or many. */
import { once } from "node:events";
import { Agent, get, type IncomingMessage, request } from "node:http";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { afterAll, describe, expect, test } from "vitest";
import {
  BoundedHttpPort,
  type HttpAnswer,
  type HttpLimits,
  textAnswer,
} from "../../../../src/server/monitoring/http.ts";

const cleanups: (() => unknown)[] = [];
afterAll(() => {
  for (const clean of cleanups.splice(0).reverse()) clean();
});

/** Answers with the path, or with `body`. */
async function open(
  limits: Partial<HttpLimits> = {},
  answer: (path: string) => HttpAnswer | Promise<HttpAnswer> = (path) => textAnswer(200, path),
): Promise<BoundedHttpPort> {
  const port = await BoundedHttpPort.listen("127.0.0.1:0", ({ path }) => answer(path), limits);
  cleanups.push(() => port.close());
  return port;
}

/** Something larger than the buffers of the system, so that it must be read to be sent. */
const LARGE: HttpAnswer = { status: 200, headers: {}, body: new Uint8Array(64 * 1024 * 1024) };

/** A connection that reads nothing unless it is told to. */
async function rawConnection({ address }: BoundedHttpPort, sent = ""): Promise<Socket> {
  const [host, port] = address.split(":");
  const socket = connect({ host, port: Number(port) });
  socket.on("error", () => undefined);
  cleanups.push(() => socket.destroy());
  await once(socket, "connect");
  socket.write(sent);
  return socket;
}

/** `once` would reject where the other side cuts a connection off. */
const closed = (socket: Socket): Promise<void> =>
  new Promise((resolve) => socket.once("close", () => resolve()));

/** All that comes until the other side closes. */
async function received(socket: Socket): Promise<string> {
  socket.setEncoding("latin1");
  let all = "";
  socket.on("data", (part: string) => {
    all += part;
  });
  await closed(socket);
  return all;
}

const said = async (port: BoundedHttpPort, sent: string): Promise<string> =>
  received(await rawConnection(port, sent));

async function fetched(port: BoundedHttpPort, path = "/x", agent?: Agent): Promise<string> {
  const asked = get(`http://${port.address}${path}`, { agent: agent ?? false });
  const [answer]: IncomingMessage[] = await once(asked, "response");
  return answer === undefined ? "" : text(answer);
}

describe.concurrent("requests", () => {
  test("HEAD has the headers of GET, and no body", async () => {
    const port = await open();
    const head = await said(
      port,
      "HEAD /some HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n",
    );
    const whole = await said(
      port,
      "GET /some HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n",
    );
    const withoutDate = (answer: string): string => answer.replace(/\r\ndate: [^\r]*/i, "");
    expect(whole).toMatch(/^HTTP\/1\.1 200 OK\r\n.*content-length: 6\r\n.*\r\n\r\n\/some\n$/s);
    expect(`${withoutDate(head)}/some\n`).toBe(withoutDate(whole));
  });

  test("other methods are refused immediately, whatever body follows", async () => {
    const port = await open();
    for (const method of ["POST", "PUT", "DELETE", "OPTIONS", "PATCH"]) {
      const sent = `${method} /x HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1000000\r\n\r\nbegun`;
      expect(await said(port, sent)).toMatch(/^HTTP\/1\.1 405 .*\r\nallow: GET, HEAD\r\n/s);
    }
    expect(await said(port, "FROB /x HTTP/1.1\r\nhost: localhost\r\n\r\n")).toMatch(
      /^HTTP\/1\.1 400 /,
    );
    expect(await said(port, "CONNECT x:1 HTTP/1.1\r\nhost: localhost\r\n\r\n")).toBe("");
  });

  test("a path of 100 kB is refused, and one of 8,000 bytes is answered", async () => {
    const port = await open();
    const long = `/${"x".repeat(7_999)}`;
    expect(await fetched(port, long)).toBe(`${long}\n`);
    const sent = `GET /${"x".repeat(100_000)} HTTP/1.1\r\nhost: localhost\r\n\r\n`;
    expect(await said(port, sent)).toMatch(/^(HTTP\/1\.1 431 .*)?$/s);
  });

  test("HTTP/1.0 gets an answer, and the end of the connection", async () => {
    expect(await said(await open(), "GET /old HTTP/1.0\r\n\r\n")).toMatch(
      /^HTTP\/1\.1 200 .*\r\nconnection: close\r\n\r\n\/old\n$/is,
    );
  });

  test("a connection serves several requests, and a proxy's form of the address is read", async () => {
    const port = await open();
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    cleanups.push(() => agent.destroy());
    const first = await fetched(port, "/a", agent);
    const second = await fetched(port, "/b?c=d", agent);
    expect([first, second]).toEqual(["/a\n", "/b\n"]);
    expect(Object.values(agent.freeSockets).flat()).toHaveLength(1);
    const absolute = `GET http://${port.address}/livez HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n`;
    expect(await said(port, absolute)).toContain("\r\n\r\n/livez\n");
  });

  test("a failing handler returns status 500, and a client that leaves early does no harm", async () => {
    const made = Promise.withResolvers<HttpAnswer>();
    const port = await open({}, (path) => {
      if (path === "/late") return made.promise;
      throw new Error("nothing to tell");
    });
    expect(await said(port, "GET /x HTTP/1.0\r\n\r\n")).toMatch(/ 500 .*to see the exception\n$/s);
    const gone = request(`http://${port.address}/late`).end();
    gone.on("error", () => undefined);
    await once(gone, "socket");
    gone.destroy();
    made.resolve(textAnswer(200, "too late"));
    expect(await said(port, "GET /late HTTP/1.0\r\n\r\n")).toContain("too late");
  });
});

describe.concurrent("bounds", () => {
  test("a connection that sends nothing, or half a head, is closed", async () => {
    const port = await open({ requestMs: 50 });
    const half = said(port, "GET /x HTTP/1.1\r\nhos");
    const nothing = said(port, "");
    const afterOne = said(port, "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\nGET /y HTTP/1.1\r\nhos");
    expect(await half).toMatch(/^HTTP\/1\.1 408 /);
    expect(await nothing).toMatch(/^HTTP\/1\.1 408 /);
    expect(await afterOne).toMatch(/^HTTP\/1\.1 200 .*HTTP\/1\.1 408 /s);
  });

  test("a connection without requests is closed", async () => {
    const port = await open({ idleMs: 50 });
    expect(await said(port, "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\n")).toContain(
      "\r\n\r\n/x\n",
    );
  });

  test("a reader that does not read is closed, also if it reads a little now and then", async () => {
    const port = await open({ answerMs: 300 }, () => LARGE);
    const slow = await rawConnection(port, "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\n");
    const cutOff = closed(slow);
    let read = 0;
    const sips = setInterval(() => {
      slow.read(0);
      const sip = slow.read(Math.min(slow.readableLength, 65_536)) as Uint8Array | null;
      read += sip?.length ?? 0;
    }, 10);
    cleanups.push(() => clearInterval(sips));
    await cutOff;
    expect(read).toBeLessThan(LARGE.body.length / 2);
  });

  test("a flood of requests on one connection ends it", async () => {
    const never = Promise.withResolvers<HttpAnswer>();
    const port = await open({}, () => never.promise);
    expect(await said(port, "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\n".repeat(1_000))).toBe("");
  });

  test("at the connection limit, the one that has gone longest without a response is closed", async () => {
    const port = await open({ connectionsMax: 3 }, (path) =>
      path === "/large" ? LARGE : textAnswer(200, path),
    );
    const ask = "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\n";
    const ended: string[] = [];
    const named = async (name: string, sent: string): Promise<Socket> => {
      const socket = await rawConnection(port, sent);
      socket.once("close", () => ended.push(name));
      return socket;
    };
    const scraper = await named("scraper", ask);
    scraper.resume();
    await once(scraper, "data");
    const slow = await named("slow", "GET /large HTTP/1.1\r\nhost: localhost\r\n\r\n");
    await once(slow, "readable");
    const silent = await named("silent", "");
    scraper.write(ask);
    await once(scraper, "data");
    silent.resume();
    const fourth = await named("fourth", ask);
    slow.resume(); // to see the end
    await closed(slow);
    const fifth = await named("fifth", ask);
    await closed(silent);
    expect(ended).toEqual(["slow", "silent"]);
    expect([scraper, fourth, fifth].map(({ destroyed }) => destroyed)).toEqual([
      false,
      false,
      false,
    ]);
  });

  test("closing waits for no reader, and for no answer", async () => {
    const never = Promise.withResolvers<HttpAnswer>();
    const port = await open({}, (path) => (path === "/large" ? LARGE : never.promise));
    const slow = await rawConnection(port, "GET /large HTTP/1.1\r\nhost: localhost\r\n\r\n");
    const patient = await rawConnection(port, "GET /x HTTP/1.1\r\nhost: localhost\r\n\r\n");
    await once(slow, "readable");
    port.close();
    const [part, nothing] = await Promise.all([received(slow), received(patient)]);
    expect(part.length, "cut off").toBeLessThan(LARGE.body.length);
    expect(nothing).toBe("");
    await expect(rawConnection(port)).rejects.toThrow(/ECONNREFUSED/);
  });
});
