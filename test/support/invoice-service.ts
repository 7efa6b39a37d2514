/** Three processes of an invoicing service on a host's log, with callers and an audit. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** A program of the service. Different programs can share the servers, and publish to one place. */
export interface InvoiceProgram {
  readonly name: string;
  readonly source: URL;
  /** The stream or topic of its log. */
  readonly log: string;
  /** The schema of its log in PostgreSQL. */
  readonly schema: string;
  /** The `sequence` of the invoices that it publishes. */
  readonly sequence: string;
}

export const HAND_WRITTEN: InvoiceProgram = {
  name: "hand-written",
  source: new URL("../../examples/bring-your-own-log/service.ts", import.meta.url),
  log: "billing",
  schema: "public",
  sequence: "invoices",
};
export const EMBEDDED: InvoiceProgram = {
  name: "embedded",
  source: new URL("./processes/programs/embedded-service.ts", import.meta.url),
  log: "embedded",
  schema: "embedded",
  sequence: "embedded-invoices",
};
export const PROGRAMS = [HAND_WRITTEN, EMBEDDED];

const WAIT_MS = 240_000;
const POLL_MS = 100;
const ORDER_INTERVAL_MS = 50;
const NODES = [1, 2, 3];

export async function waitUntil(
  subject: string,
  isMet: () => boolean | Promise<boolean>,
): Promise<void> {
  const endsAt = performance.now() + WAIT_MS;
  while (!(await isMet())) {
    assert(performance.now() < endsAt, `waited ${WAIT_MS} ms for ${subject}`);
    await sleep(POLL_MS);
  }
}

export class InvoiceService {
  /** The number that each order's caller has received. */
  readonly numbers = new Map<string, number>();
  readonly program: InvoiceProgram;
  readonly #addresses: readonly string[];
  readonly #flags: readonly string[];
  readonly #processes = new Map<number, ChildProcess>();
  readonly #endpoints = new Map<number, string>();
  #leader = 0;
  #orders = 0;
  #output = "";
  #isStopped = false;

  /** @param ports three for requests, and three for monitoring */
  constructor(ports: readonly number[], flags: readonly string[], program = HAND_WRITTEN) {
    this.program = program;
    this.#addresses = ports.map((port) => `127.0.0.1:${port}`);
    this.#flags = [
      ...flags,
      `--peers=${this.#addresses.slice(0, 3)}`,
      "--listen=127.0.0.1:0",
      "--snapshot-entries=10",
      "--delete-entries",
    ];
  }

  /** What the processes have written to their standard error. */
  get output(): string {
    return this.#output;
  }

  /** The gRPC addresses of the processes. */
  get endpoints(): readonly string[] {
    return [...this.#endpoints.values()];
  }

  /** Makes the first start on a log, in which one process has `--init` and precedes the others. */
  async start(): Promise<void> {
    await this.#startNode(1, "--init");
    await Promise.all(NODES.slice(1).map((node) => this.#startNode(node)));
  }

  /** @param flags apply only to this start */
  async restart(flags: readonly string[]): Promise<void> {
    this.#isStopped = false;
    this.#processes.clear();
    await Promise.all(NODES.map((node) => this.#startNode(node, ...flags)));
  }

  waitForExits(): Promise<void> {
    return waitUntil("the exit of every process", () =>
      [...this.#processes.values()].every((child) => (child.exitCode ?? child.signalCode) !== null),
    );
  }

  stop(): void {
    this.#isStopped = true;
    for (const child of this.#processes.values()) child.kill("SIGKILL");
  }

  /** Kills the leader, and restarts it. Returns the state at its exit. */
  async killLeader(signal: NodeJS.Signals = "SIGKILL") {
    const node = this.#leader;
    const child = this.#processes.get(node);
    assert(child, "a process leads");
    child.kill(signal);
    const [exitCode] = await once(child, "exit");
    const hasSuccessor = this.#leader !== node;
    await this.#startNode(node);
    return { exitCode, hasSuccessor };
  }

  /** Sends at least 20 orders to each process. `faults` begins and ends while orders arrive. */
  async issueDuring(faults?: () => Promise<unknown>): Promise<void> {
    for (let count = 0; count < 5; count++) await this.issueOnEach();
    let hasEnded = false;
    const call = async (node: number): Promise<void> => {
      while (!hasEnded) await Promise.all([this.#issue(node), sleep(ORDER_INTERVAL_MS)]);
    };
    const causeFaults = async (): Promise<void> => {
      try {
        await faults?.();
      } finally {
        hasEnded = true;
      }
    };
    await Promise.all([...NODES.map(call), causeFaults()]);
    for (let count = 0; count < 15; count++) await this.issueOnEach();
  }

  /** Sends a new order to each process, and repeats it until it has a number. */
  async issueOnEach(): Promise<void> {
    await Promise.all(NODES.map((node) => this.#issue(node)));
  }

  request(method: string, path: string, node = 1): Promise<Response> {
    return fetch(`http://${this.#addresses[node - 1]}${path}`, { method });
  }

  async readMetrics(): Promise<string> {
    return (await fetch(`http://${this.#addresses[3]}/metrics`)).text();
  }

  /** @param messages the growing list of a consumer's messages */
  async audit(messages: readonly string[]): Promise<void> {
    const listInvoices = () =>
      [...new Set(messages)]
        .map((message) => JSON.parse(message))
        .filter(({ sequence }) => sequence === this.program.sequence);
    await this.#waitUntil("every invoice", () => listInvoices().length >= this.numbers.size);
    const invoices = listInvoices();
    assert.deepEqual(
      invoices.map(({ number }) => number),
      [...Array(this.#orders).keys()],
    );
    assert.deepEqual(new Map(invoices.map(({ order, number }) => [order, number])), this.numbers);
  }

  #issue(node: number): Promise<void> {
    const order = `order-${this.#orders++}`;
    return this.#waitUntil(`the invoice of ${order}`, async () => {
      const reply = await this.request("PUT", `/invoices/${order}`, node)
        .then(async (response) => ({ status: response.status, body: await response.text() }))
        .catch(() => undefined);
      if (reply === undefined || reply.status === 503) return false;
      assert.equal(reply.status, 200, reply.body);
      this.numbers.set(order, JSON.parse(reply.body).number);
      return true;
    });
  }

  #startNode(node: number, ...flags: readonly string[]): Promise<void> {
    const own = [`--node=${node}`, `--monitoring=${this.#addresses[node + 2]}`, ...flags];
    const path = fileURLToPath(this.program.source);
    const child = spawn(process.execPath, ["--import", "tsx", path, ...this.#flags, ...own]);
    this.#processes.set(node, child);
    let isListening = false;
    child.stderr.on("data", (text) => {
      this.#output += text;
    });
    createInterface(child.stdout).on("line", (line) => {
      isListening ||= line.startsWith("listening");
      if (line.startsWith("gRPC on ")) this.#endpoints.set(node, line.replace("gRPC on ", ""));
      if (line === "role: leader") this.#leader = node;
    });
    return this.#waitUntil(`the start of node ${node}`, () => isListening);
  }

  #waitUntil(subject: string, isMet: () => boolean | Promise<boolean>): Promise<void> {
    return waitUntil(subject, () => {
      assert(!this.#isStopped, `the service was stopped before ${subject}`);
      for (const [node, { exitCode }] of this.#processes) {
        assert.equal(exitCode, null, `node ${node} has exited:\n${this.#output}`);
      }
      return isMet();
    });
  }
}
