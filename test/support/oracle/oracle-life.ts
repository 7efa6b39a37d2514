/**
 * A state machine driven through encoded commands, as a log drives it, and its state in a form that
 * tests can compare.
 */
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import { slot } from "../../../src/lib/base/ids.ts";
import { invariant } from "../../../src/lib/base/invariant.ts";
import type { AppliedAt, Prepared, SnapshotView } from "../../../src/log.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleOutcome } from "../../../src/oracle/rules/command.ts";
import { isExpired } from "../../../src/oracle/rules/lease.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { Lease, OracleTables } from "../../../src/oracle/rules/state.ts";
import type { Observed } from "./oracle-model.ts";
import { type Issued, issue, type Step } from "./oracle-steps.ts";

export class OracleLife {
  readonly machine: OracleMachine;
  /** The ids of all leases ever granted, the newest last. */
  readonly ids: number[] = [];

  constructor(machine: OracleMachine = new OracleMachine()) {
    this.machine = machine;
  }

  /** Resolves `step` to a command, using the machine's current state. */
  issue(step: Step): Issued {
    return issue(step, this.machine.state, this.ids);
  }

  apply(issued: Issued): OracleOutcome {
    const outcome = applyBytes(this.machine, issued);
    this.note(outcome);
    return outcome;
  }

  /** Remembers the lease that was granted, if one was. */
  note(outcome: OracleOutcome): void {
    if (outcome.type === "lease" && !this.ids.includes(outcome.lease.id)) {
      this.ids.push(outcome.lease.id);
    }
  }

  live(steps: readonly Step[]): this {
    for (const step of steps) this.apply(this.issue(step));
    return this;
  }
}

/** Runs the steps on one machine, and returns its commands. */
export function issuedIn(steps: readonly Step[]): readonly Issued[] {
  const life = new OracleLife();
  return steps.map((step) => {
    const issued = life.issue(step);
    life.apply(issued);
    return issued;
  });
}

export function applyBytes(machine: OracleMachine, { command, epoch }: Issued): OracleOutcome {
  return unbuffered(outcomeCodec.decode(machine.apply(commandCodec.encode(command), at(epoch))));
}

/** Executes a command and commits its changes immediately, as a store does. */
export function commitOne(machine: OracleMachine, { command, epoch }: Issued): OracleOutcome {
  const transaction = machine.begin(at(epoch));
  const outcome = transaction.apply(command);
  transaction.commit();
  return outcome;
}

/** A copy in which all bytes are Uint8Arrays: a Buffer is never equal to one. */
export function unbuffered<T>(value: T): T {
  return structuredClone(value);
}

/** Returns an entry's context, of which the oracle uses only the epoch. */
export function at(epoch: Epoch): AppliedAt {
  return { slot: slot(1), epoch, earlier: [] };
}

/**
 * Only a holder's live lease is ever looked up: which of its expired leases is indexed affects no
 * command.
 */
export function observe(tables: OracleTables): Observed {
  const { limits, clock, highWater, fence, sequenceCount, leaseCount, frontier } = tables;
  const leases = [...tables.leases()].sort((a, b) => a.id - b.id);
  for (const lease of leases) {
    invariant(tables.lease(lease.id) === lease, "a lease is found under its id", { id: lease.id });
  }
  const isLive = (lease: Lease | undefined): boolean =>
    lease !== undefined && !isExpired(tables, lease);
  return {
    limits,
    clock,
    highWater,
    fence,
    reuseMs: tables.reuseMs,
    sequenceCount,
    leaseCount,
    frontier,
    sequences: [...tables.sequences()]
      .map(([key]) => ({ key, ...tables.sequence(key) }))
      .sort((a, b) => (a.key < b.key ? -1 : 1)),
    leases: unbuffered(leases),
    liveIds: leases
      .map(({ holder }) => tables.leaseOf(holder))
      .map((lease) => (isLive(lease) ? lease?.id : undefined)),
  };
}

export function snapshotOf(machine: OracleMachine): Uint8Array[] {
  return chunksOf(machine.capture());
}

export function chunksOf(view: SnapshotView): Uint8Array[] {
  const chunks = view.chunks();
  invariant(Symbol.iterator in chunks, "an oracle's snapshot never waits");
  return [...chunks];
}

/** A new machine with the state of this snapshot. @throws OracleError TSO_WRONG_FORMAT */
export function restored(chunks: readonly Uint8Array[]): OracleMachine {
  const machine = new OracleMachine();
  prepare(machine, chunks).install();
  return machine;
}

/** @throws OracleError TSO_WRONG_FORMAT */
export function prepare(machine: OracleMachine, chunks: readonly Uint8Array[]): Prepared {
  const sink = machine.stage();
  for (const chunk of chunks) expectSynchronous(sink.write(chunk));
  return expectSynchronous(sink.finish());
}

/** The interface allows promises; the oracle's snapshots are synchronous. */
export function expectSynchronous<T>(value: T | Promise<T>): T {
  invariant(!(value instanceof Promise), "an oracle's snapshot never waits");
  return value;
}
