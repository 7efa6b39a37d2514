/**
 * The oracle on a replicated log: each command is an entry, and its outcome is what the state
 * machine returned when this node applied that entry.
 */

import { Aborts } from "../../base/aborts.ts";
import type { Epoch } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { bindFormatCheck } from "../../base/member-checks.ts";
import { mustHave } from "../../base/options.ts";
import type { Leadership, NotAppliedReason, ReplicatedLog } from "../../log.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import type {
  ConfirmOptions,
  ConsensusDriver,
  OracleView,
  ServedLeadership,
  Submitted,
} from "../driver.ts";
import { commandCodec, formatOf, outcomeCodec } from "../rules/codec.ts";
import type { OracleCommand } from "../rules/command.ts";
import type { OracleMachine } from "../rules/machine.ts";

export interface LogDriverOptions {
  /**
   * The log whose entries `machine` applies: the whole log, or the machine's channel of a shared
   * one. The driver does not close it.
   */
  readonly log: ReplicatedLog;
  readonly machine: OracleMachine;
  /**
   * The endpoint at which a node serves clients, `host:port` without a scheme; `undefined` if
   * unknown.
   * @defaultValue no endpoint is known
   */
  readonly endpointOf?: ((node: NodeId) => string | undefined) | undefined;
}

/**
 * Reasons why a log refuses an entry because its leadership has ended. The log never accepts such
 * an entry later.
 */
const LEADERSHIP_ENDED: ReadonlySet<NotAppliedReason> = new Set([
  "not-leader",
  "epoch-differs",
  "superseded",
]);

const FORMAT_OF_CLAIMS = formatOf({ type: "claim-settings" });

/**
 * Machines that a server uses at the moment, through any driver. Two servers on one machine under
 * the same epoch would both take over, and each would grant timestamps from the window that the
 * other has extended.
 */
const inUse = new WeakSet<OracleMachine>();

/**
 * A driver on a replicated log. It needs no disk of its own: its state is in the log. A machine has
 * one server at a time, however many drivers are created for it.
 * @throws OracleError TSO_INVALID_OPTION where `log` is no ReplicatedLog or `machine` no
 * OracleMachine
 */
export function logDriver(options: LogDriverOptions): ConsensusDriver {
  warnOfUnknownOptions("logDriver", options, { log: true, machine: true, endpointOf: true });
  mustHave(
    "log",
    options.log,
    ["propose", "confirm", "leadership"],
    "a ReplicatedLog: channel(node, NAME), where it is shared",
  );
  mustHave(
    "machine",
    options.machine,
    ["begin"],
    "the OracleMachine that the log applies its entries to",
  );
  return new LogDriver(options);
}

class LogDriver implements ConsensusDriver {
  readonly membersWithoutFormat: ConsensusDriver["membersWithoutFormat"];
  readonly notReading: ConsensusDriver["membersWithoutFormat"];
  readonly claims: boolean;
  readonly hasRefusedClaim = (): boolean => this.#machine.hasRefusedClaim;
  readonly #log: ReplicatedLog;
  readonly #machine: OracleMachine;
  readonly #endpointOf: (node: NodeId) => string | undefined;
  readonly #closed = new AbortController();
  readonly #aborts = new Aborts();
  /** Set once this driver can no longer be used. */
  #failure: OracleError | undefined;

  constructor({ log, machine, endpointOf = () => undefined }: LogDriverOptions) {
    const check = bindFormatCheck(log);
    this.membersWithoutFormat = check && ((format) => (this.#isInUse(format) ? [] : check(format)));
    this.notReading = this.membersWithoutFormat;
    this.claims = check !== undefined;
    this.#log = log;
    this.#machine = machine;
    this.#endpointOf = endpointOf;
  }

  /**
   * Not a plain generator: its `return()` would wait for the next event, but a subscriber that
   * leaves must make room for another subscriber at once.
   */
  leadership({
    signal,
  }: {
    readonly signal?: AbortSignal | undefined;
  } = {}): AsyncIterable<ServedLeadership> {
    const left = new AbortController();
    const ends = [left.signal, this.#closed.signal, ...(signal === undefined ? [] : [signal])];
    const events = this.#follow(AbortSignal.any(ends));
    const leave = (): Promise<IteratorResult<ServedLeadership, void>> => {
      left.abort();
      return events.return();
    };
    return { [Symbol.asyncIterator]: () => ({ next: () => events.next(), return: leave }) };
  }

  submit(command: OracleCommand): Promise<Submitted> {
    const { signal } = this.#closed;
    if (signal.aborted) return Promise.resolve({ type: "not-applied", reason: "closed" });
    return this.#aborts.until(signal, this.#propose(command), () => ({
      type: "unknown",
      reason: "closed",
    }));
  }

  async confirm(epoch: Epoch, { view = false }: ConfirmOptions = {}): Promise<boolean> {
    if (this.#closed.signal.aborted) return false;
    // barrier and confirmation start together, so that one round of messages serves both
    const applied = view ? this.#isApplied() : true;
    return (await this.#log.confirm(epoch)) && applied;
  }

  view(): OracleView {
    return this.#machine.state;
  }

  /**
   * Does not wait for proposals: a node without a quorum settles them only when it is closed
   * itself, which happens after its driver is closed.
   */
  async close(): Promise<void> {
    this.#closed.abort();
  }

  async *#follow(signal: AbortSignal): AsyncGenerator<ServedLeadership, void, void> {
    if (inUse.has(this.#machine)) {
      throw new OracleError(
        "TSO_ALREADY_SUBSCRIBED",
        "another server uses this machine already, through this driver or another one: " +
          "create a machine for each server",
      );
    }
    inUse.add(this.#machine);
    try {
      for await (const leadership of this.#log.leadership({ signal }))
        yield this.#withEndpoint(leadership);
      if (this.#failure !== undefined) throw this.#failure;
    } finally {
      inUse.delete(this.#machine);
    }
  }

  /**
   * Whether the machine has applied every entry that was decided before the call. Also false where
   * this could not be proven.
   */
  async #isApplied(): Promise<boolean> {
    try {
      await this.#log.barrier({ signal: this.#closed.signal });
      return true;
    } catch {
      return false;
    }
  }

  /**
   * Proposes a command and returns the outcome of its own entry. A change of the state would not
   * prove that this command was applied.
   */
  async #propose(command: OracleCommand): Promise<Submitted> {
    let bytes: Uint8Array;
    try {
      bytes = commandCodec.encode(command);
    } catch (error) {
      return {
        type: "applied",
        outcome: { type: "refused", refusal: { reason: "malformed", detail: messageOf(error) } },
      }; // the machine would refuse it in the same way
    }
    const unread = this.#whyUnread(formatOf(command));
    if (unread !== undefined) return { type: "not-applied", reason: "unavailable", detail: unread };
    const proposed = await this.#log.propose(bytes, { epoch: command.epoch });
    if (
      proposed.type === "not-applied" &&
      command.epoch !== undefined &&
      LEADERSHIP_ENDED.has(proposed.reason)
    )
      return { type: "fenced" };
    if (proposed.type !== "applied") return proposed;
    const outcome = outcomeCodec.decode(proposed.result);
    if (
      outcome.type === "taken-over" &&
      command.epoch !== undefined &&
      this.#machine.state.fence < command.epoch
    )
      return this.#failForWrongMachine();
    return outcome.type === "fenced" ? outcome : { type: "applied", outcome };
  }

  /**
   * Whether the log has entries of this format, or of a later one. Then no member can go on without
   * it, and one that was not heard since this process began must not end the service.
   */
  #isInUse(format: number): boolean {
    return format <= FORMAT_OF_CLAIMS && this.#machine.state.claims.settings !== undefined;
  }

  /** A member that does not read an entry's format stops at it, so none must be left. */
  #whyUnread(format: number): string | undefined {
    if (format === 1) return undefined;
    if (this.membersWithoutFormat === undefined)
      return `this log takes no entries of format ${format}`;
    const members = this.membersWithoutFormat(format);
    return members.length === 0
      ? undefined
      : `members that are not known to read format ${format}: ${members.join(", ")}`;
  }

  /**
   * Ends the driver because `machine` is not the one that the log applies entries to. Commands
   * would still get correct outcomes, from the log's own machine, but everything read from
   * `machine` would stay empty.
   */
  #failForWrongMachine(): Submitted {
    this.#failure = new OracleError(
      "TSO_INVALID_OPTION",
      "machine is not the one that the log applies its entries to: " +
        "pass logDriver the same OracleMachine object that the node was started with",
    );
    this.#closed.abort();
    return { type: "unknown", reason: "closed" };
  }

  #withEndpoint(leadership: Leadership): ServedLeadership {
    if (leadership.role !== "follower") return leadership;
    const { leader } = leadership;
    return {
      role: "follower",
      leader: leader && { epoch: leader.epoch, endpoint: this.#endpointOf(leader.node) },
    };
  }
}
