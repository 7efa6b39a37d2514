/** Follows docs/guides/state-machine.md and its example's README, on three processes. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { findCommands, readFile } from "../support/manual.ts";
import { edit, SampleProject } from "../support/processes/sample-project.ts";
import { COMMAND, Processes, type Running } from "../support/processes/server-process.ts";
import { until } from "../support/until.ts";

const EXAMPLE = "examples/hand-written-service";
const SERVICE = readFile(`${EXAMPLE}/paxos-node.ts`);
const COMMANDS = ["docs/guides/state-machine.md", `${EXAMPLE}/README.md`]
  .flatMap((page) => findCommands(readFile(page).replace(/\\\n */g, "")))
  .filter((line) => !line.startsWith("tsoracle ")); // These only name a command in a sentence.
const ENDPOINTS = edit(findCommand("export TSORACLE_ENDPOINTS"), /.*=/, "");

const processes = new Processes();
afterEach(() => processes.end());

test("the invoices stay dense through a restore and a recovery from quorum loss", async () => {
  const cluster = new GuideCluster();
  await cluster.command(findCommand("tsoracle init"));
  await cluster.start(SERVICE);
  const shown = COMMANDS.filter((line) => line.startsWith("send '"));
  expect(shown).not.toEqual([]);
  for (const line of shown) {
    const [, body = "", answer = ""] = /'(.*)' +# (.*)/.exec(line) ?? [];
    expect(await cluster.send(body)).toEqual(JSON.parse(answer));
  }
  for (const body of ["{", "null", '{"type":"invoice","cents":5}', '{"orderId":"a"}']) {
    expect(await cluster.send(body)).toHaveProperty("error");
  }
  const payment = '{"type":"pay","orderId":"a"}';
  expect(await cluster.send(payment)).toEqual({ number: "0", cents: 1200, paid: true });
  await cluster.expectInvoices([2, 3]);
  await cluster.command(`${findCommand("tsoracle backup")} --endpoints ${ENDPOINTS}`);
  await cluster.expectInvoices([4]); // The backup lacks this invoice, so only the list covers it.

  await cluster.loseDisks([1, 2, 3], 5);
  expect(await cluster.command(findCommand("tsoracle import"))).toContain('"invoices" from 4 to 5');
  await cluster.start(SERVICE);
  await cluster.promote([2, 3]);
  expect(cluster.nodes[0]?.stderr).not.toContain("peers-ignored");
  await cluster.expectInvoices([5, 3, 2, 6, 7]);

  await cluster.loseDisks([2, 3], 8);
  const recover = findCommand("tsoracle recover");
  await expect(cluster.command(edit(recover, / --machines.*/, ""))).rejects.toThrow("--machines");
  await cluster.shell(recover);
  // A release with a lower limit must still answer the retries of earlier orders.
  await cluster.start(edit(SERVICE, /1_000_000/, "1000"));
  await cluster.promote([4, 5]);
  await cluster.expectInvoices([8, 7, 6, 5, 3, 2, 9]);
  const order = '{"type":"invoice","orderId":"a","cents":1200}';
  expect(await cluster.send(order)).toEqual({ number: "0", cents: 1200, paid: true });
  expect(await cluster.send(order.replace('"a"', '"z"'))).toHaveProperty("error");

  // The next leader's ID is not among those in the program.
  expect(await cluster.nodes[0]?.stop()).toMatchObject({ code: 0 });
  await cluster.expectInvoices([10, 9], "127.0.0.1:8002");
  await cluster.expectInvoices([11, 2], "127.0.0.1:8003");
});

class GuideCluster {
  readonly nodes: Running[] = [];
  readonly #project = new SampleProject(processes);

  constructor() {
    this.#project.write("package.json", JSON.stringify({ type: "module" }));
    for (const file of ["invoices.ts", "requests.ts", "machines.ts"]) {
      this.#project.write(file, readFile(`${EXAMPLE}/${file}`));
    }
  }

  async start(source: string): Promise<void> {
    for (const id of ["1", "2", "3"]) {
      this.nodes.push(await this.#project.start(source, [id]));
    }
    for (const node of this.nodes) {
      await node.until("it listened", () => node.stdout.match(/^listening$/m)?.[0]);
    }
  }

  /** Repeats the request after a 503, as the page's curl does, or a redirect to a stopped node. */
  async send(body: string, address = "127.0.0.1:8001"): Promise<unknown> {
    const url = await this.#project.localize(`http://${address}`);
    return until(`${body} is answered`, async () => {
      const response = await fetch(url, { method: "POST", body }).catch(() => undefined);
      const answer = await response?.json();
      return response?.status === 503 ? undefined : answer;
    });
  }

  /** Each order is named after the number that it must receive, whether it is new or a retry. */
  async expectInvoices(numbers: readonly number[], address?: string): Promise<void> {
    for (const number of numbers) {
      const body = JSON.stringify({ type: "invoice", orderId: `order-${number}`, cents: 5 });
      expect(await this.send(body, address)).toEqual({ number: String(number), cents: 5 });
    }
  }

  /** Kills all nodes, deletes the directories of `ids`, and lists the next number. */
  async loseDisks(ids: readonly number[], next: number): Promise<void> {
    await Promise.all(this.nodes.splice(0).map((node) => node.kill()));
    for (const id of ids) rmSync(join(this.#project.directory, `node-${id}`), { recursive: true });
    await this.shell(edit(findCommand(">next.csv"), /invoices,2/, `invoices,${next}`));
  }

  async promote(ids: readonly number[]): Promise<void> {
    await this.#project.waitForLeader(ENDPOINTS.split(","), this.nodes);
    const admin = (line: string) => this.#project.command(`admin ${line} --endpoints ${ENDPOINTS}`);
    const listCaughtUp = async () => (await admin("members")).match(/learner.*has the whole log/g);
    await expect.poll(listCaughtUp).toHaveLength(2);
    for (const id of ids) await admin(`promote ${id}`);
  }

  /** Runs a `tsoracle` command in this process, which is faster than `shell`. */
  command(line: string): Promise<string> {
    return this.#project.command(edit(line, /.*npx tsoracle /, ""));
  }

  async shell(line: string): Promise<void> {
    const script = line.replace("npx tsoracle", `"${process.execPath}" "${COMMAND}"`);
    const { code, stderr } = await processes.run(["-c", script], {
      program: "sh",
      cwd: this.#project.directory,
    });
    expect(code, stderr).toBe(0);
  }
}

function findCommand(text: string): string {
  return COMMANDS.find((line) => line.includes(text)) ?? expect.fail(`the guide has no ${text}`);
}
