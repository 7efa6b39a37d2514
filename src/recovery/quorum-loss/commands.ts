/** Builds the oracle commands that carry out a recovery plan. */

import { frameCodec } from "../../envelope/frame.ts";
import { sameBytes } from "../../lib/base/encoding/bytes.ts";
import { NewerFormat } from "../../lib/base/encoding/shape.ts";
import type { Epoch } from "../../lib/base/epoch.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import type { BlockRequest } from "../../oracle/rules/blocks.ts";
import { commandCodec } from "../../oracle/rules/codec.ts";
import type { OracleCommand } from "../../oracle/rules/command.ts";
import { DEFAULT_LIMITS, differingLimit } from "../../oracle/rules/limits.ts";
import { RECOVERY_HOLDER as HOLDER } from "../../oracle/rules/lost-leases.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import type { Lease, OracleTables } from "../../oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";
import type { PlannedSequence, Restored, RestorePlan } from "../plan.ts";

/**
 * The maximum number of blocks, of at most `maxCount` values each, that a recovery allocates. More
 * would slow down every start, and a step that large is more likely a mistake in the list.
 */
const BLOCKS_MAX = 1_000_000;
/** The number of blocks per command. */
const COMMAND_BLOCKS = 1_000;

export class RecoveryCommands {
  readonly #tables: OracleTables;
  readonly #plan: RestorePlan;

  constructor(tables: OracleTables, plan: RestorePlan) {
    this.#tables = tables;
    this.#plan = plan;
  }

  /**
   * Executes the commands on the tables. Call this only once.
   * @returns the payloads of their log entries, in order.
   * @throws ExitError with `EXIT.usage` if a sequence cannot be raised as planned.
   */
  readonly execute = (epoch: Epoch): readonly Uint8Array[] => {
    const commands = buildCommands(this.#tables, this.#plan, epoch);
    executeAll(this.#tables, commands, epoch);
    return commands.map((command) =>
      frameCodec.encode([{ channel: "oracle", command: commandCodec.encode(command) }]),
    );
  };

  /** The result of `execute`. */
  get restored(): Restored {
    const { highWater } = this.#tables;
    return { ...this.#plan, highWater, hold: readHold(this.#tables) };
  }
}

/** Returns the latest hold, with the lowest bound of those that repeated recoveries have stored. */
function readHold(tables: OracleTables): Lease | undefined {
  const latest = tables.leaseOf(HOLDER);
  const all = [...tables.leases()].filter(({ holder }) => sameBytes(holder, HOLDER));
  return latest && { ...latest, bound: Math.min(...all.map(({ bound }) => bound)) };
}

function buildCommands(tables: OracleTables, plan: RestorePlan, epoch: Epoch): OracleCommand[] {
  const { limits, highWater } = plan;
  const now = tables.clock; // Leases expire by this clock, so it must not advance.
  const known = tables.limits ?? DEFAULT_LIMITS;
  return [
    {
      type: "take-over",
      epoch,
      now,
      limits: known,
      failoverAdvanceMs: 0,
      maxClockJumpMs: PHYSICAL_MS_MAX,
    },
    ...buildHoldCommands(tables, plan, epoch),
    { type: "advance", epoch, now, atLeast: highWater },
    ...(differingLimit(known, limits) === undefined
      ? []
      : [{ type: "raise-limits", epoch, limits } as const]),
    ...listBegun(plan).map(({ key, first }) => ({ type: "sequence-init", key, first }) as const),
    ...batchIntoCommands(buildBlocks(plan)),
  ];
}

/**
 * A lease's bound cannot be below the high water, or below the clock plus its TTL. The lease is
 * therefore acquired before the high water is raised. A lost lease with a shorter TTL may still
 * have a lower bound.
 */
function buildHoldCommands(
  tables: OracleTables,
  { limits, leaseTtlMs: ttlMs, leasesEnd, mayLackLeases }: RestorePlan,
  epoch: Epoch,
): readonly OracleCommand[] {
  const { clock: now, leaseCount } = tables;
  const earlier = tables.leaseOf(HOLDER);
  const { holderEpoch: earlierEnd = 0n, expiresAtMs = 0 } = earlier ?? {};
  const end = BigInt(mayLackLeases ? leasesEnd : 0);
  if (expiresAtMs >= now + ttlMs && earlierEnd >= end) return [];
  if (leaseCount >= limits.maxLeases || HOLDER.length > limits.maxHolderBytes) return [];
  // A superseded lease keeps holding back the frontier until it expires.
  const holderEpoch = end > earlierEnd ? end : earlierEnd + 1n;
  return [{ type: "lease-acquire", epoch, now, holder: HOLDER, holderEpoch, ttlMs }];
}

/** Executes the commands atomically. */
function executeAll(tables: OracleTables, commands: readonly OracleCommand[], epoch: Epoch): void {
  const transaction = new OracleMachine(tables).begin({ epoch });
  for (const command of commands) {
    const outcome = transaction.apply(command);
    const results = outcome.type === "sequence" ? outcome.groups : [outcome];
    const refused = results.find(({ type }) => type === "refused" || type === "fenced");
    if (refused === undefined) continue;
    transaction.abandon();
    throw new ExitError(
      EXIT.failed,
      `the oracle rejected ${command.type}: ${JSON.stringify(refused, (_, value) => (typeof value === "bigint" ? `${value}` : value))}`,
    );
  }
  transaction.commit();
}

/** Returns the keys of the sequences from which a command allocates blocks, if any. */
export function sequencesIn(command: Uint8Array): readonly string[] {
  try {
    const decoded = commandCodec.decode(command);
    if (decoded.type === "claim-blocks") {
      return decoded.requests.flatMap(({ blocks }) => blocks.map(({ key }) => key));
    }
    return decoded.type === "sequence" ? decoded.groups.flat().map(({ key }) => key) : [];
  } catch (error) {
    // Every node rejects a malformed command.
    if (error instanceof OracleError && !(error instanceof NewerFormat)) return [];
    throw error;
  }
}

/** Returns the sequences that get a new first value. */
function listBegun({ raised, created }: RestorePlan): readonly PlannedSequence[] {
  return [...raised.filter(({ first, from }) => first > from), ...created];
}

/** Returns the blocks that consume the values that the lost nodes may have issued. */
function buildBlocks(plan: RestorePlan): readonly BlockRequest[] {
  const { maxCount } = plan.limits;
  const blocks: BlockRequest[] = [];
  const continued = plan.raised.filter(({ first, from }) => first <= from);
  const begun = listBegun(plan).map(({ key, first, next }) => ({ key, from: first, next }));
  for (const { key, from, next } of [...continued, ...begun]) {
    const count = next - from;
    if (BigInt(blocks.length) + count / BigInt(maxCount) >= BLOCKS_MAX) {
      throw usageError(
        `the sequence ${JSON.stringify(key)} is at ${from} and would advance by ${count}, but all sequences together can advance by at most ${BLOCKS_MAX} blocks of ${maxCount} values (--max-seq-count)`,
      );
    }
    for (let left = count; left > 0n; left -= BigInt(maxCount)) {
      blocks.push({ key, count: Number(left < maxCount ? left : BigInt(maxCount)) });
    }
  }
  return blocks;
}

/** Puts each block in a separate group, because a group cannot contain a sequence twice. */
function* batchIntoCommands(blocks: readonly BlockRequest[]): Iterable<OracleCommand> {
  for (let at = 0; at < blocks.length; at += COMMAND_BLOCKS) {
    yield {
      type: "sequence",
      groups: blocks.slice(at, at + COMMAND_BLOCKS).map((block) => [block]),
    };
  }
}
