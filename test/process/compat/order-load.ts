/** Callers of the hand-written machine of `exposing-node.ts`, which retry until a node answers. */
import { expect } from "vitest";
import type { Answer, Order } from "../../support/hand-written-ledger.ts";
import type { Books, BooksReply, BooksRequest } from "../../support/processes/programs/books.ts";
import type { Running } from "../../support/processes/server-process.ts";
import { until } from "../../support/until.ts";

const CALLERS = 4;
/** The invoices of one stage. They exceed the calls in flight, and the entries between snapshots. */
const PROGRESS = 60;

export class OrderLoad {
  /** The number that a caller has received for each order. */
  readonly numbers = new Map<string, number>();
  /** The newest process of each node. */
  readonly #nodes: readonly Running[];
  readonly #callers: Promise<unknown>;
  #phase: "calling" | "stopped" | "abandoned" = "calling";
  #requests = 0;
  /** The index of the node that is asked first. */
  #leader = 0;

  constructor(nodes: readonly Running[]) {
    this.#nodes = nodes;
    this.#callers = Promise.all(Array.from({ length: CALLERS }, (_, name) => this.#call(name)));
    this.#callers.catch(() => undefined); // `progress` and `stop` report it.
  }

  async progress(): Promise<void> {
    const goal = this.numbers.size + PROGRESS;
    const reached = () => this.numbers.size >= goal || this.#phase === "abandoned" || undefined;
    await Promise.race([this.#callers, until("more orders are answered", reached)]);
  }

  /** Ends the callers once their orders have been answered. */
  async stop(): Promise<void> {
    this.#phase = "stopped";
    await this.#callers;
  }

  abandon(): void {
    this.#phase = "abandoned";
  }

  async issue(order: Order): Promise<void> {
    const answer = await this.#propose(order);
    if (answer.type === "too-small") expect.fail(`${order.id} was refused`);
    this.numbers.set(order.id, answer.number);
  }

  readBooks(): Promise<readonly Books[]> {
    return Promise.all(
      this.#nodes.map(async (node) => {
        const reply = await this.#ask(node);
        return reply?.books ?? expect.fail(`a node has stopped: ${node.stderr}`);
      }),
    );
  }

  /** Each round has an entry that is accepted, one that is refused, and a retry. */
  async #call(name: number): Promise<void> {
    for (let round = 0; this.#phase === "calling"; round++) {
      const order = { id: `${name}-${round}`, cents: 500 };
      await this.issue(order);
      expect(await this.#propose({ id: "free", cents: 0 })).toEqual({ type: "too-small" });
      const number = this.numbers.get(order.id);
      expect(await this.#propose(order)).toEqual({ type: "repeated", number });
    }
  }

  #propose(order: Order): Promise<Answer> {
    return until(`a node answers ${order.id}`, async () => {
      if (this.#phase === "abandoned") throw new Error("the test has ended");
      const index = this.#leader;
      const answer = (await this.#ask(this.#nodes[index], order))?.answer;
      if (answer === undefined) this.#leader = (index + 1) % this.#nodes.length;
      return answer;
    });
  }

  /** Returns undefined if the process is not serving yet, or exits before it replies. */
  async #ask(node: Running | undefined, order?: Order): Promise<BooksReply | undefined> {
    if (!node?.child.connected || !node.stdout.startsWith("serving")) return undefined;
    const { child } = node;
    const request: BooksRequest = { id: this.#requests++, order };
    return new Promise((resolve) => {
      const finish = (reply?: BooksReply) => {
        child.off("message", onReply).off("disconnect", finish);
        resolve(reply);
      };
      const onReply = (reply: BooksReply) => {
        if (reply.id === request.id) finish(reply);
      };
      child.on("message", onReply).on("disconnect", finish);
      child.send(request, () => undefined); // A failed send ends with a disconnection.
    });
  }
}
