/** A caller outside the cluster, which repeats its request until it has an answer. */
import { isRaisedInCode } from "../../../app/calls/concealment.ts";
import { rethrowWithCause } from "../../../app/calls/inputs.ts";
import type { AppNode } from "../../../app/node/node.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { invariant } from "../../../lib/base/invariant.ts";
import { FAILURE_WORDS } from "../../../lib/base/protocol-wording.ts";
import { NewKeyError } from "../../../machine/numbers.ts";
import type { Machine } from "../../../machine/types.ts";
import { show } from "../replicas.ts";
import type { TestCluster } from "../test-cluster.ts";
import type { AnsweredCall } from "./calls.ts";
import type { History } from "./history.ts";
import type { DrawnCall } from "./inputs.ts";
import type { Request } from "./plans.ts";

export type Cluster = TestCluster<{ machine: Machine }>;

type Answer =
  | { readonly status: "returned"; readonly result: unknown }
  | { readonly status: "rejected"; readonly error: OracleError };

type Attempt = Answer | { readonly status: "unanswered"; readonly reason: string };

/** The timeout of an attempt, which is short enough for some elections to outlast it. */
const ATTEMPT_MS = 1_500;
/** The errors that come from the machine or its schema. A caller retries after all others. */
const REJECTIONS = [
  "TSO_COMMAND_REFUSED",
  "TSO_COMMAND_FAILED",
  "TSO_INVALID_ARGUMENT",
  "TSO_LIMIT_REACHED",
];

export class Caller {
  readonly #cluster: Cluster;
  readonly #history: History;
  readonly #request: Request;
  readonly #call: DrawnCall;
  readonly #startedAt: number;
  /** The nodes with an attempt whose outcome is unknown. */
  readonly #uncertain = new Set<number>();
  /** A rejection that an earlier attempt can still overturn. */
  #unconfirmed: Answer | undefined;

  constructor(cluster: Cluster, history: History, request: Request, call: DrawnCall) {
    this.#cluster = cluster;
    this.#history = history;
    this.#request = request;
    this.#call = call;
    this.#startedAt = cluster.now;
  }

  /** Tries the nodes in turn, beginning with `first`, and records the answer if it is final. */
  async call(first: number): Promise<void> {
    const { ids } = this.#cluster;
    const start = ids.indexOf(first);
    const nodes = [...ids.slice(start), ...ids.slice(0, start)];
    const answer = await this.#repeat(nodes, this.#request.losesAnswer);
    if (answer.status === "rejected" && this.#uncertain.size > 0) this.#unconfirmed = answer;
    else this.#record(answer);
  }

  /**
   * A rejection stores no idempotency key, so an earlier attempt can still succeed after it, even
   * on a correct machine. A node's calls take effect in order, so repeating the request on the node
   * of each such attempt gives the final answer.
   */
  async confirm(): Promise<void> {
    let answer = this.#unconfirmed;
    if (answer === undefined) return;
    for (const node of [...this.#uncertain]) {
      if (answer.status === "rejected") answer = await this.#repeat([node], false);
    }
    this.#record(answer);
  }

  #record(answer: Answer): void {
    const { command, input, user } = this.#call;
    const call: AnsweredCall = {
      id: this.#request.id,
      command,
      input,
      user,
      wasRepeated: this.#uncertain.size > 0,
      startedAt: this.#startedAt,
      answeredAt: this.#cluster.now,
      ...answer,
    };
    this.#history.calls.push(call);
  }

  /** @throws Error if no node answers within two minutes of virtual time */
  #repeat(nodes: readonly number[], losesFirstAnswer: boolean): Promise<Answer> {
    const { id, pauseMs } = this.#request;
    let losesAnswer = losesFirstAnswer;
    return this.#cluster.until(`${id} is answered`, async () => {
      for (const node of nodes) {
        if (!this.#cluster.isRunning(node)) continue;
        const attempt = await this.#attempt(node);
        if (attempt.status === "unanswered") {
          this.#note(`has no answer: ${attempt.reason}`);
        } else if (losesAnswer) {
          this.#note(`${formatAnswer(attempt)}, but this answer is lost`);
          losesAnswer = false;
        } else {
          this.#note(formatAnswer(attempt));
          return attempt;
        }
        this.#uncertain.add(node);
        await this.#cluster.pass(pauseMs);
      }
      return undefined;
    });
  }

  async #attempt(nodeId: number): Promise<Attempt> {
    this.#note(`goes to node ${nodeId}: ${formatCall(this.#call)}`);
    const node = this.#cluster.node(nodeId);
    let attempt: Attempt;
    try {
      attempt = { status: "returned", result: await send(node, this.#call) };
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      if (isException(error)) this.#history.exceptions.push({ id: this.#request.id, error });
      const isRejection = isRaisedInCode(error) || REJECTIONS.includes(error.code);
      attempt = isRejection
        ? { status: "rejected", error }
        : { status: "unanswered", reason: error.code };
    }
    // A real process takes the answer with it when it dies.
    const isAlive = this.#cluster.isRunning(nodeId) && this.#cluster.node(nodeId) === node;
    return isAlive ? attempt : { status: "unanswered", reason: `node ${nodeId} has died` };
  }

  #note(event: string): void {
    this.#history.note(this.#cluster.now, `${this.#request.id} ${event}`);
  }
}

/** Whether a command ran, and threw anything but a refusal. */
export function isException(error: OracleError): boolean {
  const { code, cause, detail } = error;
  if (code === "TSO_COMMAND_REFUSED" || !isRaisedInCode(error)) return false;
  // As in `checkMachine`, padding in a generated key is invalid input. A placeholder is a bug.
  if (cause instanceof NewKeyError) return cause.reason === "placeholder";
  // A node that learns the outcome from a snapshot has only the message.
  return cause !== undefined || !detail.includes(`${FAILURE_WORDS.sequenceRefused}: the new key`);
}

/** The methods of `node.machines` cannot set `tx.user`. */
function send({ parts }: Pick<AppNode, "parts">, call: DrawnCall): Promise<unknown> {
  const { command, input, user, claim } = call;
  const hosted = parts.application.findMachine("machine");
  const meter = hosted.meters.find((each) => each.command === command);
  invariant(meter !== undefined, "every copy of the machine has the same commands");
  try {
    const limits = { deadlineMs: ATTEMPT_MS, signal: undefined };
    return hosted.call(meter, input, limits, { user, claim });
  } catch (error) {
    return rethrowWithCause(error);
  }
}

function formatCall({ command, input, user, claim }: DrawnCall): string {
  const options = claim === undefined ? "" : `, ${show({ claim })}`;
  return `${command}(${show(input)}${options})${user === undefined ? "" : ` as ${user}`}`;
}

function formatAnswer(answer: Answer): string {
  if (answer.status === "rejected") return `is rejected (${answer.error.message})`;
  return `returns ${show(answer.result)}`;
}
