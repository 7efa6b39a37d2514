/** A defined machine on a running node, with its callers, its leader's queue and its status. */
import { OracleError } from "../base/errors.ts";
import { isDropped } from "../base/failpoints.ts";
import type { Logger } from "../base/logger.ts";
import type { CallLimits } from "../client/limits.ts";
import type { Serving } from "../server/requests/serving.ts";
import type { PeerTimers } from "../timers.ts";
import { findLacking, type MemberVersions } from "./activation.ts";
import { Calls } from "./calls.ts";
import { type Divergence, findDivergence } from "./divergence.ts";
import { Failures } from "./failures.ts";
import { encodeInput } from "./inputs.ts";
import { Proposer } from "./leader/proposer.ts";
import { type PartSizes, Rounds } from "./leader/rounds.ts";
import { type Replication, Switchover } from "./legacy/switchover.ts";
import type { DefinedMachine } from "./machine.ts";
import type { Members } from "./members.ts";
import type { SessionId } from "./rules/entries.ts";
import { Supervisor } from "./supervisor.ts";

/** The state of a defined machine on one node. */
export interface MachineStatus {
  readonly name: string;
  /** The active version, or 0 before the first activation. */
  readonly version: number;
  /** The version that this node's release defines. */
  readonly releaseVersion: number;
  /** The commands of this node's release that cannot be called yet. */
  readonly inactiveCommands: readonly string[];
  /** The members whose upgrade the inactive version or commands are waiting for. */
  readonly waitingFor: readonly number[];
  /**
   * Whether the definition has a `previous` version that no member needs, even after a restart. It
   * can then be deleted from the next release.
   */
  readonly canDropPrevious: boolean;
  /**
   * Whether no member will run the commands of old calls again. It is false only for data that
   * began as a log of inputs, until every member has switched to effects and taken its snapshots.
   */
  readonly canEditCommands: boolean;
  /** The number of rows in each table. */
  readonly rows: Readonly<Record<string, number>>;
  /** The members whose replica differs from this node's. */
  readonly differsFrom: readonly number[];
  /** Messages about a failed migration, a differing replay or a differing replica. */
  readonly problems: readonly string[];
}

export interface HostParts {
  readonly members: Members;
  readonly serving: Serving;
  readonly session: SessionId;
  readonly replication: Replication | undefined;
  readonly partSizes: PartSizes;
  readonly timers: PeerTimers;
  readonly logger: Logger;
  readonly onFault: (error: unknown) => void;
}

export class HostedMachine {
  readonly machine: DefinedMachine;
  readonly calls: Calls;
  readonly proposer: Proposer;
  readonly switchover: Switchover;
  readonly #parts: HostParts;
  #divergence: Divergence | undefined;

  constructor(machine: DefinedMachine, parts: HostParts) {
    const { members } = parts;
    const { name } = machine;
    this.machine = machine;
    this.#parts = parts;
    const supervisor = new Supervisor(name, parts);
    const failures = new Failures(machine, { ...parts, supervisor });
    this.switchover = new Switchover(machine, {
      ...parts,
      isDiverged: () => this.#divergence !== undefined,
    });
    this.calls = new Calls({
      ...parts,
      machine,
      send: (offer) =>
        isDropped("app/before-forward") ||
        members.sendToLeader({ ...offer, type: this.switchover.offerType, machine: name }),
      toError: (call, failure) => {
        const { code, detail } = failure;
        return code === "TSO_NOT_ACTIVE"
          ? new OracleError(code, `${detail}: ${this.#explainInactive(call.command)}`)
          : new OracleError(code, detail, failures.findCause(call, failure));
      },
      isMember: () => members.hasDisk(parts.session.disk),
    });
    const rounds = new Rounds(machine, { ...parts, log: members.log, supervisor, failures });
    this.proposer = new Proposer({ ...parts, machine, rounds, switchover: this.switchover });
  }

  /** @throws OracleError TSO_INVALID_ARGUMENT, or TSO_NOT_ACTIVE if a member lacks the machine */
  call(command: string, input: unknown, limits: CallLimits): Promise<unknown> {
    const { name, definition, state } = this.machine;
    const bytes = encodeInput(definition, command, input);
    const lacking =
      state.active.version === 0 ? this.#parts.members.log.membersWithoutChannel(name) : [];
    if (lacking.length > 0)
      throw new OracleError(
        "TSO_NOT_ACTIVE",
        `machine ${name} is not active: ${formatWaiting(lacking)}`,
      );
    return this.calls.call(command, bytes, limits);
  }

  runUpkeep(): void {
    this.#compareHashes();
    this.switchover.runUpkeep();
    this.proposer.runUpkeep();
    this.calls.releaseResults();
  }

  /** Compares the members' latest hashes. Stops this node if a majority agree on another one. */
  #compareHashes(): void {
    const { members, logger, onFault } = this.#parts;
    const { name, state } = this.machine;
    const before = this.#divergence;
    const found = findDivergence(state.checks, members.checksOf(name));
    const isKnown = found !== undefined && before?.members.join() === found.members.join();
    // The first report has the narrowest range of slots, because old checks are discarded.
    this.#divergence = isKnown ? before : found;
    if (found === undefined) return;
    const message = this.#describeDivergence(this.#divergence ?? found);
    if (!isKnown) logger.error({ event: "replicas-differ", machine: name, ...found }, message);
    if (found.isOutvoted)
      onFault(
        new OracleError(
          "TSO_STORAGE",
          `${message}. A majority agree with each other, so this node has stopped: replace it with an empty one`,
        ),
      );
  }

  status(): MachineStatus {
    const { name, definition, state } = this.machine;
    const { version, commands } = state.active;
    const inactiveCommands = Object.keys(definition.commands).filter(
      (command) => !commands.includes(command),
    );
    const isCurrent = version === definition.version;
    const lacking = (isCurrent ? inactiveCommands : [undefined]).flatMap((command) =>
      findLacking(this.#versions, definition.version, command),
    );
    const problems = [
      this.proposer.problem,
      this.switchover.problem,
      this.#divergence && this.#describeDivergence(this.#divergence),
    ];
    return {
      name,
      version,
      releaseVersion: definition.version,
      inactiveCommands,
      waitingFor: [...new Set(lacking)],
      canDropPrevious:
        definition.previous !== undefined &&
        isCurrent &&
        this.#parts.members.haveCompacted(state.migratedAt),
      canEditCommands: this.switchover.isComplete,
      rows: Object.fromEntries(
        Object.keys(definition.state).map((table) => [table, state.tables.get(table)?.size ?? 0]),
      ),
      differsFrom: this.#divergence?.members ?? [],
      problems: problems.filter((problem) => problem !== undefined),
    };
  }

  get #versions(): readonly MemberVersions[] {
    return this.#parts.members.versionsOf(this.machine.name);
  }

  #explainInactive(command: string): string {
    const lacking = findLacking(this.#versions, this.machine.definition.version, command);
    if (lacking.length > 0) return formatWaiting(lacking);
    return "all members have it, so check the leader's status for a failed migration";
  }

  #describeDivergence({ members, afterSlot, throughSlot }: Divergence): string {
    const { revision, switchedAt } = this.machine.state;
    const cause =
      revision === 0 || afterSlot < switchedAt
        ? "A command is not deterministic, or was changed without a new version"
        : "The cause is damaged memory or a bug in tsoracle";
    return `machine ${this.machine.name} on node ${this.#parts.members.log.node} differs from node ${members.join(", ")}, since an entry in slots ${afterSlot + 1} to ${throughSlot}. ${cause}`;
  }
}

function formatWaiting(members: readonly number[]): string {
  return `node ${members.join(", ")} must first run a release that has it`;
}
