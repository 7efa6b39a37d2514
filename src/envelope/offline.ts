/** Reads the log and the snapshot of a stopped node without all of the application's machines. */

import type { AppliedAt, RestoreSink, StateMachine } from "../log.ts";
import { Envelope, type MissingChannels } from "./envelope.ts";
import type { Part } from "./frame.ts";

/**
 * Creates an envelope with only some of its machines, for reading the log of a stopped node. It
 * skips entries that target only absent machines. The outcome of an entry that targets both present
 * and absent machines cannot be computed, so `apply` throws for it unless `onShared` is given.
 * @param used Receives the name of every channel that had an entry.
 * @param onShared Receives the parts of such a mixed entry, which is then skipped.
 * @param absent Receives the single-part entries and the snapshot sections of absent machines.
 */
export function envelopePart(
  machines: Readonly<Record<string, StateMachine>>,
  used: Set<string>,
  onShared?: (parts: readonly Part[]) => void,
  absent?: AbsentMachines,
): StateMachine {
  const present = new Map(Object.entries(machines));
  const missing: MissingChannels = {
    skip(parts, at) {
      const known = parts.filter(({ channel }) => present.has(channel)).length;
      const isShared = known > 0 && known < parts.length;
      const canSkip = known === 0 || (isShared && onShared !== undefined);
      if (!canSkip) return false;
      for (const { channel } of parts) used.add(channel);
      const [only] = parts;
      if (isShared) onShared?.(parts);
      else if (parts.length === 1 && only !== undefined) absent?.apply(only, at);
      return true;
    },
    stage: (channel) => absent?.stage(channel),
    describeUnskipped(channel, at) {
      const known = [...present.keys()].join(", ");
      return (
        `entry ${at.slot} is a compound entry for ${known} and ${channel}, and only the application ` +
        "that has both machines can determine its outcome: start that application and query it, " +
        "or specify --machines MODULE if this command has that option"
      );
    },
  };
  return new Envelope(present, { used, missing });
}

/** Receives the data of the machines that `envelopePart` was not given. */
export interface AbsentMachines {
  apply(part: Part, at: AppliedAt): void;
  stage(channel: string): RestoreSink;
}
