/**
 * Answers the questions that joining nodes and operators send to the peer port, and applies the
 * access rules to that port (rule M11).
 */
import type { Leadership } from "../../log.ts";
import type { Configuration } from "../core/model/configuration.ts";
import { type AnsweringMember, answerQuestion } from "../joining/admission.ts";
import { PeerAccess, type Sender } from "../joining/peer-access.ts";
import type { Bootstrap } from "./bootstrap.ts";
import { clusterIdOf } from "./identity.ts";
import type { ResolvedNodeOptions } from "./options.ts";
import type { Roster } from "./roster.ts";

/** The state and the operations of the node that the answers need. */
export interface QuestionedNode
  extends Pick<AnsweringMember, "hasSpoken" | "change" | "handOver">,
    Pick<Bootstrap, "invite"> {
  /** The newest decided configuration, or undefined until the node runs as a member. */
  configuration(): Configuration | undefined;
  leadership(): Leadership;
}

export class Questions {
  readonly #options: ResolvedNodeOptions;
  readonly #roster: Roster;
  readonly #node: QuestionedNode;
  readonly #access: PeerAccess;

  constructor(options: ResolvedNodeOptions, roster: Roster, node: QuestionedNode) {
    const { access: rules, logger, timers } = options;
    this.#options = options;
    this.#roster = roster;
    this.#node = node;
    this.#access = new PeerAccess({ rules, logger, now: () => timers.now() });
  }

  /** Returns the reason why `sender` may not connect as a node, if there is one. */
  refusalOfHello(sender: Sender): string | undefined {
    return this.#access.refusalOfHello(sender, this.#roster.addresses);
  }

  answer(question: Uint8Array, sender: Sender): Promise<Uint8Array> {
    const member = this.#answeringMember();
    const voters = member?.configuration.members.filter(({ role }) => role === "voter");
    const trusted = voters?.map(({ address }) => address) ?? this.#roster.addresses;
    return answerQuestion(
      {
        clusterId: clusterIdOf(this.#options.storage),
        member,
        invite: this.#node.invite,
        refusalOf: (operation) => this.#access.refusalOf(operation, sender, trusted),
        onIncompatible: (address, reason) =>
          this.#options.logger.warn(
            { event: "peer-notice", address },
            `refused a node that wants to join: ${reason}`,
          ),
      },
      question,
      sender.certificateFault,
    );
  }

  /**
   * Returns undefined if this node is not a member, or does not yet have the entry that added it.
   */
  #answeringMember(): AnsweringMember | undefined {
    const { storage, machine } = this.#options;
    const { founding, node } = storage;
    const { configuration, hasSpoken, change, handOver } = this.#node;
    const current = configuration();
    if (current === undefined || founding.type !== "formed") return undefined;
    const { members } = current;
    if (!members.some(({ id }) => id === node)) return undefined;
    const leadership = this.#node.leadership();
    const leader = leadership.role === "follower" ? leadership.leader?.node : undefined;
    return {
      charter: founding.charter,
      get configuration() {
        return configuration() ?? current;
      },
      channels: machine.channels ?? [],
      leader:
        leadership.role === "leader" ? "here" : members.find(({ id }) => id === leader)?.address,
      hasSpoken,
      change,
      handOver,
    };
  }
}
