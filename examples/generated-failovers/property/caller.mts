/** A caller outside the cluster, which repeats its request until it has an answer. */
import { inspect } from "node:util";
import { OracleError } from "tsoracle/app";
import type { Cluster } from "./loader.mts";
import type { Request } from "./plans.mts";
import type { Answer, AnsweredCall } from "./subject.mts";

/** The timeout of an attempt, which is short enough for some elections to outlast it. */
const ATTEMPT_MS = 1_500;
/** The errors that come from the machine or its schema. A caller retries after all others. */
const REJECTIONS = [
  "TSO_COMMAND_REFUSED",
  "TSO_COMMAND_FAILED",
  "TSO_INVALID_ARGUMENT",
  "TSO_LIMIT_REACHED",
];

type Attempt = Answer | { readonly status: "unanswered"; readonly reason: string };

export class Caller {
  readonly #cluster: Cluster;
  readonly #request: Request;
  readonly #note: (event: string) => void;
  /** The nodes with an attempt whose outcome is unknown. */
  readonly #uncertain = new Set<number>();

  constructor(cluster: Cluster, request: Request, note: (event: string) => void) {
    this.#cluster = cluster;
    this.#request = request;
    this.#note = note;
  }

  /** Whether the caller has repeated an attempt whose outcome is unknown. */
  get hasRepeated(): boolean {
    return this.#uncertain.size > 0;
  }

  /** Tries the nodes in turn, beginning with `first`. */
  async call(first: number): Promise<AnsweredCall> {
    const { id, command, input, losesAnswer } = this.#request;
    const { ids, now: startedAt } = this.#cluster;
    const start = ids.indexOf(first);
    const answer = await this.#repeat([...ids.slice(start), ...ids.slice(0, start)], losesAnswer);
    return { id, command, input, startedAt, answeredAt: this.#cluster.now, ...answer };
  }

  /**
   * A rejection stores no idempotency key, so an earlier attempt can still succeed after it, even
   * on a correct machine. A node's calls take effect in order, so repeating the request on the node
   * of each such attempt gives the final answer.
   */
  async confirm(call: AnsweredCall): Promise<AnsweredCall> {
    const { id, command, input, startedAt } = call;
    let confirmed = call;
    for (const node of [...this.#uncertain]) {
      if (confirmed.status === "returned") break;
      const answer = await this.#repeat([node], false);
      confirmed = { id, command, input, startedAt, answeredAt: this.#cluster.now, ...answer };
    }
    return confirmed;
  }

  /** @throws Error if no node answers within two minutes of virtual time */
  #repeat(nodes: readonly number[], losesFirstAnswer: boolean): Promise<Answer> {
    const { id, pauseMs } = this.#request;
    let losesAnswer = losesFirstAnswer;
    return this.#cluster.until(`${id} is answered`, async () => {
      for (const node of nodes) {
        if (!this.#cluster.isRunning(node)) continue;
        const attempt = await this.#send(node);
        if (attempt.status === "unanswered") {
          this.#note(`${id} has no answer: ${attempt.reason}`);
        } else if (losesAnswer) {
          this.#note(`${id} ${formatAnswer(attempt)}, but this answer is lost`);
          losesAnswer = false;
        } else {
          this.#note(`${id} ${formatAnswer(attempt)}`);
          return attempt;
        }
        this.#uncertain.add(node);
        await this.#cluster.pass(pauseMs);
      }
      return undefined;
    });
  }

  async #send(nodeId: number): Promise<Attempt> {
    const { id, command, input } = this.#request;
    const shown = inspect(input, { depth: null, breakLength: Infinity, compact: true });
    this.#note(`${id} goes to node ${nodeId}: ${command}(${shown})`);
    const node = this.#cluster.node(nodeId);
    let attempt: Attempt;
    try {
      const result = await node.machines.machine[command]?.(input, { deadlineMs: ATTEMPT_MS });
      attempt = { status: "returned", result };
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      attempt = REJECTIONS.includes(error.code)
        ? { status: "rejected", error }
        : { status: "unanswered", reason: error.code };
    }
    // A real process takes the answer with it when it dies.
    const isAlive = this.#cluster.isRunning(nodeId) && this.#cluster.node(nodeId) === node;
    return isAlive ? attempt : { status: "unanswered", reason: `node ${nodeId} has died` };
  }
}

function formatAnswer(answer: Answer): string {
  if (answer.status === "rejected") return `is rejected (${answer.error.message})`;
  return `returns ${inspect(answer.result, { depth: null, breakLength: Infinity, compact: true })}`;
}
