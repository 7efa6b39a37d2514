/** A host that impersonates the database must not receive the password. */
import { once } from "node:events";
import { createServer } from "node:net";
import { TLSSocket } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { createPostgresLog } from "../../../src/backends/logs/postgres/index.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { locatePem, readPem } from "../../support/tls-fixtures.ts";

const PASSWORD = "made-up-password";
const CLEARTEXT_PASSWORD_REQUEST = Uint8Array.of(0x52, 0, 0, 0, 8, 0, 0, 0, 3);

/** Starts a host with a private CA's certificate, which asks for the password in clear text. */
async function startHost(): Promise<{ readonly url: string; readonly received: () => string }> {
  let received = "";
  const tls = { isServer: true, cert: readPem("server.pem"), key: readPem("server.key") };
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.once("data", () => {
      socket.write("S");
      const secure = new TLSSocket(socket, tls).on("error", () => undefined);
      secure.once("data", () => {
        secure.write(CLEARTEXT_PASSWORD_REQUEST);
        secure.once("data", (data) => {
          received += data;
          secure.destroy();
        });
      });
    });
  });
  const port = await reservePort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { url: `postgres://ann:${PASSWORD}@127.0.0.1:${port}/db`, received: () => received };
}

/** Each connects to the URL, and returns its error. */
const USERS: Record<string, (url: string, env: Record<string, string>) => Promise<string>> = {
  "the store": async (url, env) =>
    (await runInProcess(["seq", "list", "--postgres-url", url], { env })).stderr,
  "the log": (url, env) => {
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    onTestFinished(() => void vi.unstubAllEnvs());
    return createPostgresLog({ connection: url }).then(() => "", String);
  },
};

describe.each(Object.entries(USERS))("%s", (_, connect) => {
  test.each([
    ["sslmode=require", {}],
    ["ssl=true", {}],
    ["sslmode=require&uselibpqcompat=true", {}],
    ["", { PGSSLMODE: "require" }],
  ])("with %j and %j sends no password, and names the remedies", async (query, env) => {
    const host = await startHost();
    expect(await connect(`${host.url}?${query}`, env)).toMatch(/sslrootcert=.*sslmode=no-verify/);
    expect(host.received()).toBe("");
  });

  test.each([
    "sslmode=no-verify",
    "sslmode=no-verify&uselibpqcompat=true",
    `sslmode=require&sslrootcert=${locatePem("authority.pem")}`,
  ])("logs in with %s", async (query) => {
    const host = await startHost();
    await connect(`${host.url}?${query}`, {});
    expect(host.received()).toContain(PASSWORD);
  });
});
