/** Converts the changes of one commit to writes of keys. */
import { unreachable } from "../../../lib/base/invariant.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";
import { encodeItem, type ItemKeys } from "./items.ts";

/** The writes of one commit. They name no key twice, which neither etcd nor PostgreSQL allows. */
export interface Writes {
  /** The contents of the head after the changes. */
  readonly inHead: readonly OracleChange[];
  /** The items to store, in the order of their first change. A missing value deletes the key. */
  readonly items: readonly ItemWrite[];
  /** For each session, the serial through which its answers are deleted. Infinite if it has ended. */
  readonly dropped: ReadonlyMap<number, number>;
}

export interface ItemWrite {
  readonly key: Buffer;
  readonly value: Uint8Array | undefined;
}

/** @param before The previous contents of the head. */
export function buildWrites(
  keys: ItemKeys,
  changes: readonly OracleChange[],
  before: readonly OracleChange[],
): Writes {
  const inHead = new Map(before.map((change) => [change.type, change]));
  const latest = new Map<string, { readonly key: Buffer; readonly item?: OracleChange }>();
  const write = (key: Buffer, item?: OracleChange): void =>
    void latest.set(key.toString("latin1"), item === undefined ? { key } : { key, item });
  const answers: Extract<OracleChange, { readonly type: "session-answer" }>[] = [];
  const dropped = new Map<number, number>();
  for (const change of changes) {
    switch (change.type) {
      case "limits":
      case "clock":
      case "high-water":
      case "fence":
      case "claim-settings":
      case "claims-forgotten":
      case "sessions-opened":
        inHead.set(change.type, change);
        break;
      case "reuse":
        // Without this entry, the head returns to the oldest format that can represent it.
        if (change.reuseMs === 0) inHead.delete(change.type);
        else inHead.set(change.type, change);
        break;
      case "sequence":
        write(keys.sequence(change.key), change);
        break;
      case "lease":
        write(keys.lease(change.lease.id), change);
        break;
      case "lease-dropped":
        write(keys.lease(change.id));
        break;
      case "claim":
        write(keys.claim(change.key, change.name), change);
        break;
      case "claim-dropped":
        write(keys.claim(change.key, change.name));
        break;
      case "session":
        write(keys.session(change.id), change);
        if (change.session.done > 0) dropped.set(change.id, change.session.done);
        break;
      case "session-answer":
        answers.push(change);
        break;
      case "session-dropped": // permanent: session IDs are never reused
        write(keys.session(change.id));
        dropped.set(change.id, Number.POSITIVE_INFINITY);
        break;
      default:
        // A later release may add change types, and ignoring one would lose data.
        return unreachable(change);
    }
  }
  for (const answer of answers) {
    if (answer.serial > (dropped.get(answer.id) ?? 0)) {
      write(keys.answer(answer.id, answer.serial), answer);
    }
  }
  const items = [...latest.values()].map(({ key, item }) => ({
    key,
    value: item && encodeItem(item),
  }));
  return { inHead: [...inHead.values()], items, dropped };
}
