/**
 * A round is void if one of its sequences has changed since it ran. After a skipped compound entry
 * for such a sequence, a tool would misjudge that round, and then every later one.
 */

import { joined } from "../../lib/base/encoding/pieces.ts";
import { entryCodec } from "../../machine/entries.ts";
import { roundCodec } from "../../machine/round.ts";
import type { StoredMachine } from "../../machine/stored-machine.ts";

/**
 * Returns the sequence that makes the outcome of the machine's next entry unknown, if there is one.
 * @param uncertain the sequences that skipped entries may have created or advanced
 */
export function findUncertainKey(
  { state, oracle: { state: oracle } }: StoredMachine,
  command: Uint8Array,
  uncertain: ReadonlySet<string>,
): string | undefined {
  const entry = entryCodec.decode(command);
  if (entry.type !== "effects" || !entry.isLast) return undefined;
  const earlier = entry.index === 0 ? [] : state.staged;
  if (entry.index !== earlier.length) return undefined;
  const { sequences } = roundCodec.decode(joined([...earlier, entry.bytes]));
  let room = (oracle.limits?.maxKeys ?? 0) - oracle.sequenceCount - uncertain.size;
  return sequences.find(
    ({ key, before }) => uncertain.has(key) || (before === undefined && --room < 0),
  )?.key;
}
