/** The JetStream backend as a user with the guide's permissions, whose password is rotated. */
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { Objm } from "@nats-io/obj";
import { connect, usernamePasswordAuthenticator } from "@nats-io/transport-node";
import { describe, expect, onTestFinished, test } from "vitest";
import { createJetStreamLog } from "../../../../src/backends/logs/jetstream/index.ts";
import { expectSharedLog } from "../../../support/host-log/upgrade.ts";
import { readFile } from "../../../support/manual.ts";
import { reservePort } from "../../../support/processes/ports.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isMissing, TOOLS_ENV } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";
import { captureWarnings } from "../../../support/warnings.ts";

const ENTRY = Uint8Array.of(1);
const REFUSED = "Authorization Violation";
const GUIDE = readFile("docs/guides/jetstream.md");
const SOURCES: [name: string, toCredentials: (read: () => string) => object][] = [
  [
    "an authenticator",
    (read) => ({ authenticator: usernamePasswordAuthenticator("billing", read) }),
  ],
  ["a list", (read) => ({ authenticator: [usernamePasswordAuthenticator("billing", read)] })],
  ["a function as pass", (read) => ({ user: "billing", pass: read })],
];

describe.skipIf(isMissing("nats-server"))("on JetStream with credentials", () => {
  test("the guide's permissions suffice, and the installed client causes no warning", async () => {
    const warnings = captureWarnings();
    const server = await startServer("old");
    const backend = await server.open({ user: "billing", pass: "old" });
    await expectSharedLog([backend, backend]);
    await backend.trim(1_000);
    expect(server.readLog()).not.toContain("Violation");
    expect(warnings()).toEqual([]);
  });

  test("a start reports why it cannot authenticate", async () => {
    const server = await startServer("old");
    await expect(server.open({ user: "billing", pass: "wrong" })).rejects.toThrow(REFUSED);
    await expect(server.open({ authenticator: failToRead })).rejects.toThrow("file is missing");
  });

  test.for(SOURCES)("a rotation is reported and survived with %s", async ([, toCredentials]) => {
    const server = await startServer("old");
    let password: string | undefined = "old";
    let reads = 0;
    const readPassword = () => {
      reads += 1;
      return password ?? failToRead();
    };
    const backend = await server.open(toCredentials(readPassword));
    expect(await backend.append(ENTRY)).toBe(1);
    const readPage = () =>
      backend.read(1, new AbortController().signal)[Symbol.asyncIterator]().next();

    password = undefined;
    server.setPassword("new");
    await until("the client reconnects", () => reads > 1 || undefined);
    await expect(backend.append(ENTRY)).rejects.toThrow(REFUSED);
    await expect(readPage()).rejects.toThrow(REFUSED);
    await expect(backend.saveSnapshot(1, ENTRY)).rejects.toThrow(REFUSED);
    await expect(backend.loadSnapshot()).rejects.toThrow(REFUSED);
    await expect(backend.trim(1)).rejects.toThrow(REFUSED);

    password = "new";
    expect(await until("it appends", () => backend.append(ENTRY).catch(() => undefined))).toBe(2);
    expect((await readPage()).value).toMatchObject([{ position: 1 }]);
  });
});

function failToRead(): never {
  throw new Error("the password file is missing");
}

async function startServer(firstPassword: string) {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const directory = processes.directory();
  const servers = `127.0.0.1:${await reservePort()}`;
  const [permissions] = /^permissions \{[^`]+/m.exec(GUIDE) ?? expect.fail();
  const configure = (password: string) => {
    const users = `{ user: admin, password: admin }, { user: billing, password: ${password}, ${permissions} }`;
    const config = `listen: "${servers}"\njetstream { store_dir: data }\nauthorization { timeout: 60, users: [${users}] }\n`;
    writeFileSync(join(directory, "nats.conf"), config);
  };
  configure(firstPassword);
  const child = spawn("nats-server", "-c nats.conf -l nats.log".split(" "), {
    cwd: directory,
    env: TOOLS_ENV,
    stdio: "ignore",
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const admin = await until("it listens", () =>
    connect({ servers, user: "admin", pass: "admin" }).catch(() => undefined),
  );
  onTestFinished(() => admin.close());
  const { streams } = await jetstreamManager(admin);
  await streams.add({ name: "billing", subjects: ["billing.>"], deny_delete: true });
  await new Objm(admin).create("billing");
  return {
    readLog: () => readFileSync(join(directory, "nats.log"), "utf8"),
    setPassword(password: string) {
      configure(password);
      child.kill("SIGHUP");
    },
    async open(credentials: object) {
      const backend = await createJetStreamLog({
        connection: { servers, ...credentials },
        stream: "billing",
        acceptSettings: ["num_replicas", "sync_interval"],
        deletesEntries: true,
      });
      onTestFinished(() => backend.close());
      return backend;
    },
  };
}
