/** The life of the secured cluster of "Run a cluster", with every step of its checklist. */
import { readdirSync } from "node:fs";
import { afterEach, expect, test } from "vitest";
import { Books } from "../../support/processes/books.ts";
import { readBlock, Shell } from "../../support/processes/manual-shell.ts";
import { edit, readSample } from "../../support/processes/sample-project.ts";
import { Processes, type Running } from "../../support/processes/server-process.ts";
import { AS_BILLING, IDS, Operator } from "./operator.ts";

const LIFE = { timeout: 300_000 };

const processes = new Processes();
afterEach(() => processes.end());

test("the trial on one machine serves only callers with a token", async () => {
  const shell = new Shell(processes);
  await shell.createCredentials();
  const nodes = await shell.start(`${readBlock("cluster", "trial.json")}wait`);
  await nodes.until("three nodes served", () => nodes.stdout.match(/^serving on/gm)?.[2]);
  const call = readBlock("cluster", "tsoracle ts");
  expect(await shell.run(call)).toMatch(/^\d{18}\n$/);
  const anonymous = edit(call, /--token-file \S+|TSORACLE_TOKEN=.*/g, "");
  await expect(shell.run(anonymous)).rejects.toThrow("UNAUTHENTICATED");
  const backup = readBlock("backup", "snapshot inspect");
  expect(await shell.run(call, "tsoracle status", backup)).toMatch(/^(ok|degraded): node/m);
});

test("the secured cluster survives restarts, a lost disk and a restore", LIFE, async () => {
  const shell = new Shell(processes);
  const { project } = shell;
  await shell.createCredentials();
  // Python's default context verifies as strictly.
  await shell.run("openssl verify -x509_strict -CAfile ca.crt tls.crt");
  const operator = new Operator(shell, (id) => startNode(shell, id));
  await operator.setUp();
  await operator.start(...IDS);
  await shell.run(edit(readBlock("cluster", "runuser"), /.* -- (.*) \S+/, "$1 node-1"));
  await operator.waitUntilHealthy();

  const list = (next: number) => project.write("next.csv", `key,next\ninvoices/2027,${next}\n`);
  list(4712);
  await operator.run("tsoracle seq init --from next.csv");
  const checks = await operator.run(`{ ${readBlock("security", "TSO_DENIED")} } 2>&1 || true`);
  expect(checks).toMatch(/4712.*TSO_DENIED.*TSO_UNAUTHENTICATED/s);
  expect(await project.run(readSample("guides/client", "billing.token"))).toMatch(/^\d+n$/);
  const books = new Books(4712, (order) =>
    project.command(`seq next invoices/2027 --claim ${order} ${AS_BILLING}`),
  );
  await books.audit();
  await operator.surviveRestartsAndALostDisk(books);

  await operator.run(readBlock("backup", "snapshot inspect"));
  list(5000);
  expect(await rehearse(operator)).toMatch(/^invoices\/2027\s+\d+\s+5000$.*^ok.* 3 of 3/ms);
  expect(readdirSync(shell.directory)).not.toContain("rehearsal");
  await books.issueAfterBackup();
  const timestamp = BigInt(await project.command("ts"));

  await operator.loseDisks(...IDS);
  list(books.next);
  await restoreFirstNode(shell);
  await operator.start(1);
  await operator.waitFor("seq list", /^invoices\/2027/m);
  await operator.returnToThree();
  await books.audit();
  expect(BigInt(await project.command("ts"))).toBeGreaterThan(timestamp);
});

/** Writes production's configuration for one host, in which only addresses and paths differ. */
async function configure(shell: Shell, id: number, file: string, omitted = /^$/): Promise<void> {
  const configuration = readBlock("cluster", '"join"').replaceAll("0.0.0.0", `tso-${id}.internal`);
  shell.project.write(file, await shell.localize(configuration.replace(omitted, "")));
}

async function startNode(shell: Shell, id: number): Promise<Running> {
  await configure(shell, id, `${id}.json`);
  const command = edit(
    readBlock("cluster", "--node-id 1"),
    /tsoracle\.json (.*) \S+ --node-id 1/,
    `${id}.json $1 node-${id} --node-id ${id}`,
  );
  const node = await shell.start(`exec ${command}`);
  await node.serving();
  return node;
}

function rehearse(operator: Operator): Promise<string> {
  return operator.run(
    // Free ports are not consecutive, so the loop looks them up.
    "clients=([2]=127.0.0.1:20552 [3]=127.0.0.1:20553)",
    "peers=([2]=127.0.0.1:21002 [3]=127.0.0.1:21003)",
    edit(
      readBlock("backup", "--move-from"),
      /127\.0\.0\.1:2055\$n (\S+) 127\.0\.0\.1:2100\$n/,
      `\${clients[n]} $1 \${peers[n]}`,
    ),
  );
}

/** Follows "Restore a backup", and "Turn a single server into a cluster" through its step 4. */
async function restoreFirstNode(shell: Shell): Promise<void> {
  const restore = readBlock("recovery", "< oracle.backup");
  await shell.run(edit(restore, /runuser .* -- (.*) \/srv\//, "$1 "));
  await configure(shell, 1, "first.json", /"join".*/);
  const move = readBlock("membership", "--move-from");
  const first = await shell.start(
    `exec ${edit(move, /\/var\/lib\/tsoracle (\S+) \S+/, "node-1 $1 restored")}`,
  );
  await first.leading();
  expect(await first.stop()).toMatchObject({ code: 0 });
}
