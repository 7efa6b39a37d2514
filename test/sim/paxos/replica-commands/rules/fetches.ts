/** C2, P3 and P6: the entries that a node serves to lagging followers and to candidates. */
import type { NodeId } from "../../../../../src/lib/base/ids.ts";
import { sameBallot } from "../../../../../src/paxos/core/model/ballot.ts";
import type {
  FetchReplyMessage,
  FetchRequestMessage,
  PrepareMessage,
  PromiseMessage,
} from "../../../../../src/paxos/core/model/messages.ts";
import { ancestorAt, hasEntry } from "../../../../../src/testing/cluster/safety/log.ts";
import { keyOf, must, type Rules, type TurnRecord, type Watched } from "./watched.ts";

export class FetchRules implements Rules {
  readonly #watched: Watched;
  readonly #requests = new Map<string, FetchRequestMessage>();
  readonly #prepares = new Set<PrepareMessage>();

  constructor(watched: Watched) {
    this.#watched = watched;
  }

  onTurn({ inputs, actions }: TurnRecord): void {
    const { history, cluster } = this.#watched;
    for (const input of inputs) {
      if (input.type !== "message") continue;
      if (input.message.type === "prepare") this.#prepares.add(input.message);
      if (input.message.type === "fetch-request") {
        this.#requests.set(fetchKeyOf(input.from, input.message), input.message);
      }
    }
    for (const { through } of actions.serve) {
      const last = cluster.chosen.at(through);
      must(
        last !== undefined && hasEntry(history.disk.log, last),
        "facts are read from a disk that has them (C2)",
      );
    }
    for (const { to, message } of actions.sends) {
      if (message.type === "fetch-reply") this.#checkReply(to, message);
      if (message.type === "promise") this.#checkTail(message);
    }
  }

  #checkTail({ ballot, tail }: PromiseMessage): void {
    if (tail === undefined) return;
    const base = ancestorAt(this.#watched.history.log, tail.after);
    // P3, P6. A promiser sends what follows the candidate's facts. Its tail is used only if its log
    // is selected.
    const isShared = ({ decidedThrough, last, lastOrigin }: PrepareMessage) =>
      base.slot <= decidedThrough || (base.slot === last && sameBallot(base.origin, lastOrigin));
    must(
      [...this.#prepares].some(
        (prepare) => sameBallot(prepare.ballot, ballot) && isShared(prepare),
      ),
      "the entries in a promise continue the candidate's log or its facts (P3)",
    );
  }

  #checkReply(to: NodeId, reply: FetchReplyMessage): void {
    const { node, state, history, before, cluster } = this.#watched;
    const request = this.#requests.get(fetchKeyOf(to, reply));
    must(request !== undefined, "a fetch reply identifies its request (C2)");
    const last = reply.entries.at(-1);
    if (last === undefined) return;
    if (request.kind === "tail") {
      must(
        sameBallot(request.ballot, before.image.promised) &&
          sameBallot(request.ballot, node.disk.image.promised),
        "a tail is served only to the candidate that has the node's promise (P6)",
      );
    } else {
      must(
        last.slot <= state.decidedThrough && cluster.chosen.at(last.slot)?.chain === last.chain,
        "only decided entries are served as facts (C2)",
      );
    }
    const log = [history.log, before.log].find(
      (each) => ancestorAt(each, last.slot).chain === last.chain,
    );
    must(
      log !== undefined && sameBallot(ancestorAt(log, request.after).origin, request.afterOrigin),
      "served entries continue the entry that the request identifies (C2)",
    );
  }
}

/** A probe has the ID of its fetch, but another slot (C5). */
function fetchKeyOf(
  requester: NodeId,
  { id, after }: FetchRequestMessage | FetchReplyMessage,
): string {
  return `${keyOf(requester, id)} ${after}`;
}
