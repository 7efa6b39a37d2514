/** The life of the secured cluster of "Run a cluster", with every step of its checklist. */
import { readdirSync } from "node:fs";
import { afterEach, expect, test } from "vitest";
import { Books } from "../../support/processes/books.ts";
import { readBlock, Shell } from "../../support/processes/manual-shell.ts";
import { edit, readSample } from "../../support/processes/sample-project.ts";
import { Processes, type Running } from "../../support/processes/server-process.ts";
import { expectShownOutput } from "../../support/shown-output.ts";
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

test("the secured cluster survives restarts, lost disks and a restore", LIFE, async () => {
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
  expectShown("tsoracle seq list", await operator.waitFor("seq list", /^invoices\/2027/m));
  const promotion = readBlock("recovery", "admin promote 2");
  expect(promotion).toContain(readBlock("membership", "admin promote 2"));
  expectShown("admin promote 2", await operator.returnToThree(promotion));
  await books.audit();
  expect(BigInt(await project.command("ts"))).toBeGreaterThan(timestamp);

  await operator.stop(1);
  await books.issueAfterBackup();
  await operator.loseDisks(2, 3);
  list(books.next);
  await recoverFromQuorumLoss(operator);
  await books.audit();
});

/** The page calls the sequence `invoices`. */
function expectShown(after: string, output: string): void {
  expectShownOutput("recovery", after, output.replaceAll("invoices/2027", "invoices"));
}

/** Returns a block of the recovery page for the test's own user, with node 1's directories. */
function readRecovery(text: string): string {
  return readBlock("recovery", text)
    .replace(/runuser -u tsoracle -- |-o tsoracle -g tsoracle |\/srv\//g, "")
    .replace("/var/lib/tsoracle", "node-1");
}

async function recoverFromQuorumLoss(operator: Operator): Promise<void> {
  for (const command of ["tsoracle doctor", "tsoracle recover"]) {
    expectShown(command, await operator.run(readRecovery(command)));
  }
  await operator.start(1);
  const output = await operator.returnToThree(readRecovery("admin promote 4"));
  for (const command of ["admin members", "admin promote 4"]) expectShown(command, output);
}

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

/** Follows "Restore a backup" through the move, which a single server's conversion shares. */
async function restoreFirstNode(shell: Shell): Promise<void> {
  expectShown("< oracle.backup", await shell.run(readRecovery("< oracle.backup")));
  await configure(shell, 1, "first.json", /"join".*/);
  const conversion = edit(readBlock("membership", "--move-from"), /single/, "restored");
  expect(readBlock("recovery", "--move-from")).toContain(conversion);
  const first = await shell.start(`exec ${readRecovery("--move-from")}`);
  await first.leading();
  expectShown("--move-from", first.stderr);
  expect(await first.stop()).toMatchObject({ code: 0 });
}
