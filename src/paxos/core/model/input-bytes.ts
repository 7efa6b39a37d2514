import type { Input } from "./effects.ts";
import type { Entry } from "./entry.ts";

/** Returns the size of the payloads and records in an input, in bytes. */
export function bytesOfInput(input: Input): number {
  if (input.type === "propose") return input.payload.length;
  if (input.type !== "message") return 0;
  const { message } = input;
  const entries: readonly Entry[] =
    "entries" in message
      ? message.entries
      : message.type === "promise"
        ? (message.tail?.entries ?? [])
        : [];
  return entries.reduce((sum, { record }) => sum + record.length, 0);
}
