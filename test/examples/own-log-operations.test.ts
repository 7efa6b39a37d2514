/** The example service follows docs/operations/own-log-recovery.md, on JetStream with TLS. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { afterAll, expect, onTestFailed, onTestFinished, test } from "vitest";
import {
  Brokers,
  createBucket,
  createStream,
  dial,
} from "../../examples/bring-your-own-log/brokers.ts";
import { InvoiceService } from "../support/invoice-service.ts";
import { consumeInvoices, formatFlags } from "../support/jetstream-servers.ts";
import { exampleOutput, nodeOutput } from "../support/processes/examples.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";
import { issue } from "../support/wire/certificates.ts";

const CA = issue("ca", { isCa: true });
const CLIENT = { user: "billing", pass: "secret", tls: { ca: String(CA.cert) } };

const directory = mkdtempSync(join(tmpdir(), "tsoracle-operations-"));
afterAll(() => rmSync(directory, { recursive: true }));

const recover = (...flags: string[]) => exampleOutput("bring-your-own-log/recover", ...flags);

test("a recovery does not read an empty number as 0", async () => {
  await expect(recover("--snapshots=new", "--next-invoice=")).rejects.toMatchObject({
    stderr: expect.stringContaining('--next-invoice is ""'),
  });
});

test.skipIf(isMissing("nats-server"))(
  "the service reports its status, hands over, and recovers from a snapshot and from a backup",
  { timeout: 600_000 },
  async () => {
    const { connection, flags } = await startBrokers();
    const { streams } = await jetstreamManager(connection);
    const replaceStream = async (name: string) => {
      await streams.delete(name);
      await createStream(connection, name);
    };
    const service = new InvoiceService(await reservePorts(6), flags);
    onTestFinished(() => service.stop());
    onTestFailed(() => void process.stderr.write(service.output));
    await service.start();
    await service.issueOnEach();
    const readStatus = () =>
      nodeOutput("bin/tsoracle.js", "status", `--endpoints=${service.endpoints}`);
    await expect.poll(readStatus).toMatch(/^ok/);
    const response = await service.request("GET", "/backup");
    const backup = writeFile("backup", new Uint8Array(await response.arrayBuffer()));

    expect(await service.killLeader("SIGTERM")).toEqual({ exitCode: 0, hasSuccessor: true });
    await service.issueOnEach();
    const early = await dial([connection.getServer()], CLIENT);
    await service.audit(await consumeInvoices(early)).finally(() => early.close());

    // The running processes notice this loss, and save their state.
    for (const name of ["invoices", "billing"]) await replaceStream(name);
    await service.waitForExits();
    const fromSnapshot = [...flags, "--old-snapshots=billing", "--snapshots=second"];
    await expect(recover(...fromSnapshot)).rejects.toThrow('"invoices": 6');
    await recover(...fromSnapshot, "--next-invoice=6");
    await service.restart(["--snapshots=second"]);
    const republish = async (from: number) =>
      (await service.request("POST", `/republish?from=${from}`)).json();
    expect(await republish(0)).toEqual({ published: 6 });
    expect(await republish(4)).toEqual({ published: 2 });
    await service.issueOnEach();
    await service.audit(await consumeInvoices(connection));

    // No process sees this loss, and the backup has only the first three invoices.
    service.stop();
    await service.waitForExits();
    await replaceStream("billing");
    await recover(...flags, `--backup=${backup}`, "--snapshots=third", "--next-invoice=9");
    await service.restart(["--snapshots=third"]);
    await service.issueOnEach();
    expect(new Set(service.numbers.values())).toEqual(new Set(Array(12).keys()));
    expect(await republish(0)).toEqual({ published: 6 });
  },
);

async function startBrokers() {
  const { cert, key } = issue("broker", { by: CA, host: "localhost", hasLoopback: true });
  const brokers = new Brokers(await reservePorts(9), TOOLS_ENV, {
    tls: { cert_file: writeFile("cert.pem", cert), key_file: writeFile("key.pem", key) },
    authorization: { user: CLIENT.user, password: CLIENT.pass },
  });
  onTestFinished(() => brokers.stop());
  const connection = await dial(brokers.servers, CLIENT);
  onTestFinished(() => connection.close());
  for (const name of ["billing", "invoices"]) await createStream(connection, name);
  for (const name of ["second", "third"]) await createBucket(connection, name);
  const client = writeFile("client.json", JSON.stringify(CLIENT));
  return { connection, flags: [...formatFlags(brokers), `--client=${client}`] };
}

function writeFile(name: string, content: string | Uint8Array): string {
  const path = join(directory, name);
  writeFileSync(path, content);
  return path;
}
