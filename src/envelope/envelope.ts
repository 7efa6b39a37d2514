/**
 * Several state machines on one log. Each entry names the machine that it is for. A compound entry
 * is for several machines and changes all of them or none. One snapshot holds the state of all
 * machines after the same entry. No machine sees the data of another.
 */
import { isBytes, kindOf } from "../base/encoding/bytes.ts";
import { NewerFormat } from "../base/encoding/shape.ts";
import { messageOf, OracleError } from "../base/errors.ts";
import type { Slot } from "../base/ids.ts";
import { InvariantViolation } from "../base/invariant.ts";
import { mustHave } from "../base/options.ts";
import type { AppliedAt, Draft, RestoreSink, SnapshotView, StateMachine } from "../log.ts";
import {
  checkChannelName,
  type EntryOutcome,
  entryOutcomeCodec,
  frameCodec,
  looksLikeEntry,
  type Part,
} from "./frame.ts";
import { captureSections, stageSections } from "./snapshot.ts";

/**
 * Combines state machines into one. The keys of `machines` are the names of their channels.
 *
 * Propose commands on a `channel()` of the log, never on the log itself. The log must have been
 * used with an envelope from its first entry on; otherwise the node stops. A new release may add
 * machines but not remove any, because snapshots contain their state.
 * @throws OracleError TSO_INVALID_OPTION where there is no machine, a name is invalid, a value is
 * no StateMachine, or one machine has two names
 */
export function envelope(machines: Readonly<Record<string, StateMachine>>): StateMachine {
  return new Envelope(new Map(Object.entries(machines)), { used: new Set(), isPart: false });
}

/**
 * Some machines of an envelope without the others, to read the log of a stopped node. Skips what is
 * for other channels alone. The outcome of an entry that is for both depends on machines that are
 * not there: `apply` throws for it, unless there is `onShared`.
 * @param used is given the names of all channels for which there was an entry
 * @param onShared is given the parts of such an entry, which is then skipped
 */
export function envelopePart(
  machines: Readonly<Record<string, StateMachine>>,
  used: Set<string>,
  onShared?: (parts: readonly Part[]) => void,
): StateMachine {
  return new Envelope(new Map(Object.entries(machines)), { used, isPart: true, onShared });
}

class Envelope implements StateMachine {
  readonly channels: readonly string[];
  readonly #machines: ReadonlyMap<string, StateMachine>;
  /**
   * Channels for which an entry was applied. A release that lacks one of the other channels can
   * still read a snapshot.
   */
  readonly #used: Set<string>;
  readonly #isPart: boolean;
  readonly #onShared: ((parts: readonly Part[]) => void) | undefined;

  constructor(
    machines: ReadonlyMap<string, StateMachine>,
    {
      used,
      isPart,
      onShared,
    }: {
      readonly used: Set<string>;
      readonly isPart: boolean;
      readonly onShared?: ((parts: readonly Part[]) => void) | undefined;
    },
  ) {
    if (machines.size === 0)
      throw new OracleError("TSO_INVALID_OPTION", "an envelope needs at least one machine");
    for (const [name, machine] of machines) {
      checkChannelName(name);
      mustHave(`machine ${name}`, machine, ["apply", "capture", "stage"], "a StateMachine");
    }
    if (new Set(machines.values()).size < machines.size)
      throw new OracleError(
        "TSO_INVALID_OPTION",
        "an envelope has the same machine under two names: create a machine for each name",
      );
    this.#machines = machines;
    this.#used = used;
    this.#isPart = isPart;
    this.#onShared = onShared;
    this.channels = [...machines.keys()];
  }

  apply(entry: Uint8Array, at: AppliedAt): Uint8Array {
    return entryOutcomeCodec.encode(this.#apply(entry, at));
  }

  refuses(entry: Uint8Array): string | undefined {
    if (looksLikeEntry(entry)) return undefined;
    return (
      `this log is shared by several machines (${this.channels.join(", ")}): ` +
      `propose on a channel of it, such as channel(log, "${this.channels[0]}")`
    );
  }

  capture(): SnapshotView {
    return captureSections(this.#machines, this.#used);
  }

  stage(): RestoreSink {
    return stageSections(this.#machines, { used: this.#used, isPart: this.#isPart });
  }

  #apply(entry: Uint8Array, at: AppliedAt): EntryOutcome {
    let parts: readonly Part[];
    try {
      parts = frameCodec.decode(entry);
    } catch (error) {
      if (!(error instanceof OracleError) || error instanceof NewerFormat) throw error;
      if (this.#used.size === 0) throw beganWithoutEnvelope(at.slot);
      return malformed(error.detail);
    }
    const known = parts.filter(({ channel }) => this.#machines.has(channel)).length;
    const isShared = known > 0 && known < parts.length;
    if (this.#isPart && (known === 0 || (isShared && this.#onShared !== undefined))) {
      for (const { channel } of parts) this.#used.add(channel);
      if (isShared) this.#onShared?.(parts);
      return { type: "applied", results: [] };
    }
    const [only] = parts;
    if (parts.length > 1 || only === undefined) return this.#applyTogether(parts, at);
    return { type: "applied", results: [this.#change(only, at)] };
  }

  /**
   * Applies all parts or none. First the earlier parts are executed on drafts. Then the machine of
   * the last part accepts or refuses its command. Only if it accepts does any state change, so the
   * earlier results that it sees (`at.earlier`) take effect if and only if its own command does.
   */
  #applyTogether(parts: readonly Part[], at: AppliedAt): EntryOutcome {
    const last = parts.at(-1);
    const leading = parts.slice(0, -1);
    if (last === undefined || leading.some(({ channel }) => channel === last.channel))
      return malformed("its last part shares a channel with another");
    const unable = parts.find(
      (part) =>
        this.#use(part, at, (machine) => (part === last ? machine.check : machine.draft)) ===
        undefined,
    );
    if (unable !== undefined) {
      return malformed(
        `${unable.channel} ${unable === last ? "has no check, so it cannot be the last part" : "has no draft, so it can only be the last part"}`,
      );
    }

    const drafts = new Map<string, Draft>();
    const close = (end: (draft: Draft) => void): void => {
      for (const [channel, draft] of drafts) withContext(channel, at, () => end(draft));
    };
    const refuse = (part: number, result: Uint8Array): EntryOutcome => {
      close((draft) => draft.abandon());
      return { type: "refused", part, result };
    };
    const results: Uint8Array[] = [];
    for (const [index, part] of leading.entries()) {
      const { accepted, result } = this.#use(part, at, (machine) => {
        const draft = drafts.get(part.channel) ?? machine.draft?.(at);
        if (draft === undefined) throw new TypeError("draft() returned nothing");
        drafts.set(part.channel, draft);
        const { accepted, result } = draft.apply(part.command);
        return { accepted, result: checkedResult(result) };
      });
      if (!accepted) return refuse(index, result);
      results.push(result);
    }
    const together: AppliedAt = { ...at, earlier: results };
    const refusal = this.#use(last, at, (machine) => {
      const reason = machine.check?.(last.command, together);
      return reason === undefined ? undefined : checkedResult(reason);
    });
    if (refusal !== undefined) return refuse(leading.length, refusal);
    for (const channel of drafts.keys()) this.#used.add(channel);
    close((draft) => draft.commit());
    return { type: "applied", results: [...results, this.#change(last, together)] };
  }

  #change(part: Part, at: AppliedAt): Uint8Array {
    const result = this.#use(part, at, (machine) => checkedResult(machine.apply(part.command, at)));
    this.#used.add(part.channel);
    return result;
  }

  #use<T>({ channel }: Part, at: AppliedAt, use: (machine: StateMachine) => T): T {
    const machine = this.#machines.get(channel);
    if (machine === undefined) {
      const known = this.channels.join(", ");
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        this.#isPart
          ? `entry ${at.slot} is for ${known} and ${channel} together, and only the application ` +
              "that has both can tell what it did: start that, and ask it"
          : `entry ${at.slot} is for channel ${channel}, but this release has only ${known}: ` +
              "install the release that the other members run",
      );
    }
    return withContext(channel, at, () => use(machine));
  }
}

/**
 * The error for a log that began without an envelope. Skipping its entries would silently leave the
 * machines empty.
 */
function beganWithoutEnvelope(slot: Slot): OracleError {
  const withoutEnvelope =
    "the log was started by a machine without an envelope " +
    "(copy its state into the first entries of a new log)";
  const onTheNode =
    "the entry was proposed on the node instead of a channel() of it " +
    "(start a new log in empty directories)";
  return new OracleError(
    "TSO_WRONG_FORMAT",
    `entry ${slot} is not an envelope's entry, and there is none before it: ` +
      `either ${withoutEnvelope}, or ${onTheNode}`,
  );
}

/** Adds the channel and the slot to an error of a machine, which is a bug and stops the node. */
function withContext<T>(channel: string, { slot }: AppliedAt, use: () => T): T {
  try {
    return use();
  } catch (error) {
    if (error instanceof NewerFormat) throw error;
    throw new InvariantViolation(
      "a machine applies every entry",
      { channel, slot, error: messageOf(error) },
      { cause: error },
    );
  }
}

/**
 * Throws where a result is not bytes. Otherwise only the proposer would notice, when it decodes the
 * outcome, and by then every node has applied more entries.
 */
function checkedResult(result: unknown): Uint8Array {
  if (!isBytes(result))
    throw new TypeError(`it returned ${kindOf(result)} instead of a Uint8Array`);
  return result;
}

function malformed(detail: string): EntryOutcome {
  return { type: "malformed", detail };
}
