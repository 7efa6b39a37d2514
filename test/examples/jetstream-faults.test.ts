/** The example's hosts as processes on three JetStream servers, while both kinds are killed and paused. */
import { type ChildProcess, fork } from "node:child_process";
import { jetstreamManager } from "@nats-io/jetstream";
import { expect, onTestFinished, test } from "vitest";
import { createStream, dial } from "../../examples/bring-your-own-log/brokers.ts";
import { JetStreamServers } from "../support/jetstream-servers.ts";
import { reservePorts } from "../support/processes/ports.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";

const WAIT = { timeout: 120_000, interval: 50 };
const CALLERS = 4;
const RESEND_MS = 500;

/** Three hosts under a supervisor, and callers that send each order to all of them until it has a number. */
class Shop {
  readonly numbers = new Map<string, number>();
  readonly waiting = new Set<string>();
  readonly faults: string[] = [];
  readonly books = new Map<number, unknown>();
  readonly ready = new Set<ChildProcess>();
  readonly #hosts = new Set<ChildProcess>();
  readonly #addresses: readonly string[];
  leader: ChildProcess | undefined;
  isOpen = true;
  #orders = 0;

  constructor({ servers, monitoring }: JetStreamServers) {
    this.#addresses = [servers.join(), monitoring.join()];
    this.#start(1, "init").once("message", () => {
      for (const node of [2, 3]) this.#start(node);
    });
    for (let count = 0; count < CALLERS; count++) this.#order();
    const resending = setInterval(() => this.send(...this.waiting), RESEND_MS);
    onTestFinished(() => {
      clearInterval(resending);
      for (const host of this.#hosts) host.removeAllListeners("exit").kill("SIGKILL");
    });
  }

  send(...messages: readonly string[]): void {
    for (const host of this.ready) {
      for (const message of messages) host.send(message, () => undefined);
    }
  }

  /** Waits for enough invoices that the log is trimmed past a host that has stopped. */
  async progress(what: string): Promise<void> {
    const wanted = this.numbers.size + 300;
    await expect
      .poll(() => this.faults.length > 0 || this.numbers.size >= wanted, { ...WAIT, message: what })
      .toBe(true);
    expect(this.faults).toEqual([]);
  }

  #order(): void {
    const order = `order-${this.#orders++}`;
    this.waiting.add(order);
    this.send(order);
  }

  #start(node: number, ...flags: readonly string[]): ChildProcess {
    const args = [`${node}`, ...this.#addresses, ...flags];
    const host = fork(new URL("jetstream-host.ts", import.meta.url), args, {
      execArgv: ["--import", "tsx"],
    });
    this.#hosts.add(host);
    host.on("exit", () => {
      this.ready.delete(host);
      this.#start(node);
    });
    host.on("message", (message) => {
      const { event, order, number, error, books } = Object(message);
      if (event === "ready") this.ready.add(host);
      if (event === "stopped") this.faults.push(error);
      if (event === "audited") this.books.set(node, books);
      if (event === "issued") this.#onIssued(host, order, number);
    });
    return host;
  }

  #onIssued(host: ChildProcess, order: string, number: number): void {
    if ((this.numbers.get(order) ?? number) !== number) {
      this.faults.push(`${order} has two numbers`);
    }
    this.numbers.set(order, number);
    if (!this.waiting.delete(order)) return;
    this.leader = host;
    if (this.isOpen) this.#order();
  }
}

test.skipIf(isMissing("nats-server"))(
  "invoices stay dense through every fault",
  { timeout: 900_000 },
  async () => {
    const brokers = new JetStreamServers(await reservePorts(9), TOOLS_ENV);
    onTestFinished(() => brokers.stop());
    const connection = await dial(brokers.servers);
    onTestFinished(() => connection.close());
    await createStream(connection, "billing");
    const { streams } = await jetstreamManager(connection);
    const findLeadingBroker = async () => {
      let index = -1;
      const find = async () => {
        const { leader = "", replicas = [] } = (await streams.info("billing")).cluster ?? {};
        index = Number(leader.at(-1));
        return index >= 0 && replicas.every(({ offline, current }) => !offline && current);
      };
      await expect.poll(find, WAIT).toBe(true);
      return index;
    };
    const shop = new Shop(brokers);
    const pause = async (child: ChildProcess | undefined, what: string) => {
      expect(child?.kill("SIGSTOP")).toBe(true);
      await shop.progress(`while ${what} is paused`);
      child?.kill("SIGCONT");
      await shop.progress(`after ${what} was paused`);
    };

    await shop.progress("at the start");
    await pause(shop.leader, "the leading host");
    expect(shop.leader?.kill("SIGKILL")).toBe(true);
    await shop.progress("after the leading host was killed");
    await pause(brokers.processes[await findLeadingBroker()], "the leading broker");
    const index = await findLeadingBroker();
    await brokers.kill(index);
    shop.leader?.kill("SIGKILL");
    await shop.progress("after both leaders were killed");
    brokers.start(index);
    await findLeadingBroker();
    await Promise.all([0, 1, 2].map((each) => brokers.kill(each)));
    for (const each of [0, 1, 2]) brokers.start(each);
    await shop.progress("after all brokers were killed");

    shop.isOpen = false;
    await expect.poll(() => shop.waiting.size, WAIT).toBe(0);
    const next = shop.numbers.size;
    expect([...shop.numbers.values()].sort((a, b) => a - b)).toEqual([...Array(next).keys()]);
    const audit = () => {
      shop.send("audit");
      return [...shop.faults, ...shop.books.values()];
    };
    await expect
      .poll(audit, { ...WAIT, interval: 500 })
      .toEqual(Array(3).fill({ next, invoices: Object.fromEntries(shop.numbers) }));
    expect((await streams.info("billing")).state.first_seq).toBeGreaterThan(1);
  },
);
