/** The life of the application guide's three nodes, with every step of its checklist. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { Books } from "../../support/processes/books.ts";
import { readBlock, Shell } from "../../support/processes/manual-shell.ts";
import { edit, readFragment, readSample } from "../../support/processes/sample-project.ts";
import { Processes, type Running } from "../../support/processes/server-process.ts";
import { expectShownOutput } from "../../support/shown-output.ts";
import { isMissing } from "../../support/tools.ts";
import { until } from "../../support/until.ts";
import { AS_BILLING, IDS, Operator } from "./operator.ts";

const GUIDE = "guides/application";
const LIFE = { timeout: 300_000, skip: isMissing("rclone") };

const processes = new Processes();
afterEach(() => processes.end());

test("the application survives restarts, a lost disk and the loss of its site", LIFE, async () => {
  const shell = new Shell(processes);
  const { project } = shell;
  await shell.createCredentials();
  const operator = new Operator(shell, (id) => startNode(shell, id));
  operator.allowBilling({ call: { ledger: ["issue"] }, take: ["credit-notes"] });
  await operator.setUp();
  await shell.run(edit(readBlock("../guides/application", "node-1"), /npx (.*)\n.*/, "$1"));
  await operator.start(...IDS);
  await operator.waitUntilHealthy();

  // Both series continue an old system's, and the second stays unused until after the restore.
  await project.command("seq init invoices --first 4712");
  await project.command("seq init credit-notes --first 93");
  const issue = (order: string) => `call ledger issue "${order}" ${AS_BILLING}`;
  const books = new Books(4712, async (order) => {
    const printed = await project.command(`${issue(order)} --claim ${order}`);
    return JSON.parse(printed).$bigint;
  });
  await books.audit();
  expect((await project.runCommand(issue("shop-4712"))).stderr).toContain("TSO_COMMAND_REFUSED");
  await operator.surviveRestartsAndALostDisk(books);

  const archivedMs = Date.now();
  for (const id of IDS) await copyOffSite(shell, books, id, archivedMs);
  await operator.loseDisks(...IDS);
  await shell.run("rm -r archive-?", ...IDS.map((id) => adapt("rclone copy store:", id)));
  await shell.run(...IDS.map((id) => `mv copy-${id} archive-${id}`));

  // The supervisors start the nodes before anyone has restored them.
  await operator.start(...IDS);
  await operator.waitFor("status", /^down: the cluster has not formed(.* forming +no){3}/s);
  await operator.stop(...IDS);
  project.write("next.csv", `key,next\ninvoices,${books.next}\n`);
  const restore = readBlock("application-recovery", "tsoracle import");
  const report = await shell.run(edit(restore, /\.\/data/, "node-1"));
  expectShownOutput("application-recovery", "tsoracle import", report.replace("node-1", "./data"));
  await operator.start(1);
  await operator.waitFor("seq list", /^invoices/m);
  const members = await operator.returnToThree(readBlock("application-recovery", "promote 2"));
  expectShownOutput("application-recovery", "tsoracle admin promote 2", members);
  await books.audit();
  expect(await project.command(`seq next credit-notes ${AS_BILLING}`)).toBe("93");

  const restoredMs = Date.now();
  for (const id of IDS) await waitForArchive(shell, id, restoredMs);

  await operator.stop(...IDS);
  await operator.loseDisks(2, 3);
  project.write("next.csv", `key,next\ninvoices,${books.next + 10}\ncredit-notes,94\n`);
  const recover = readBlock("application-recovery", "tsoracle recover");
  const recovered = await operator.run(edit(recover, /\.\/data/, "node-1"));
  for (const after of ["tsoracle recover", "Compare the report"]) {
    expectShownOutput("application-recovery", after, recovered);
  }
});

/** Starts the guide's program, with the options and the lines that its checklist adds. */
async function startNode(shell: Shell, id: number): Promise<Running> {
  const options = `
    oracle: { listen: "tso-${id}.internal:50551", tls: { certFile: "tls.crt", keyFile: "tls.key" } },
    peerTls: { certFile: "tls.crt", keyFile: "tls.key", caFile: "ca.crt" },
    access: ${readFileSync(join(shell.directory, "access.json"), "utf8")},
    archive: { directory: "${shell.directory}/archive-${id}", keepDays: 7 },
    monitoring: { listen: "tso-${id}.internal:9551" },`;
  let source = edit(readSample(GUIDE, "50550 + id"), /oracle: .*/, options);
  source = edit(source, /await startNode/, "const node = $&");
  source += `\n${readFragment(GUIDE, "node.done.catch")}\nconsole.log("started");`;
  shell.project.write(`node-${id}.mts`, await shell.localize(source));
  const node = await shell.start(`exec node --heap-growing-percent=100 node-${id}.mts ${id}`);
  await node.until("it started", () => node.stdout.match(/^started/m)?.[0]);
  return node;
}

/** Runs the manual's script for one member, while invoices are being issued. */
async function copyOffSite(shell: Shell, books: Books, id: number, ms: number): Promise<void> {
  await waitForArchive(shell, id, ms);
  const copying = await shell.start(adapt("ranges=", id));
  while (!copying.isOver) await books.issueAfterBackup();
  expect(await copying.ended).toMatchObject({ code: 0 });
}

/** Returns a block of "Keep an archive" for one member, with a folder as its bucket. */
function adapt(text: string, id: number): string {
  const remote = "RCLONE_CONFIG= RCLONE_CONFIG_STORE_TYPE=alias RCLONE_CONFIG_STORE_REMOTE=bucket";
  const block = readBlock("archive", text).replaceAll("node-1", `node-${id}`);
  return `export ${remote}\n${block.replaceAll(/\.\/(archive|copy)/g, `$&-${id}`)}`;
}

/** Waits until a member's archive has the commands from before a time. */
async function waitForArchive({ project }: Shell, id: number, ms: number): Promise<void> {
  const look = async () => {
    const { stdout } = await project.runCommand(`archive verify archive-${id} --newest --json`);
    const { ok, ranges } = JSON.parse(stdout);
    return ok && Date.parse(ranges.at(-1).through) > ms ? true : undefined;
  };
  await until(`the archive of node ${id} is current`, look, 100);
}
