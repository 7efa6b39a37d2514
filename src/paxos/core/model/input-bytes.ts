import type { Input } from "./effects.ts";
import type { Entry } from "./entry.ts";

/** Returns the size of the payloads and records in an input, in bytes. */
export function bytesOfInput(input: Input): number {
  if (input.type === "propose") return input.payload.length;
  if (input.type !== "message") return 0;
  const { message } = input;
  if ("entries" in message) return sumRecordBytes(message.entries);
  return message.type === "promise" ? sumRecordBytes(message.tail?.entries ?? []) : 0;
}

function sumRecordBytes(entries: readonly Entry[]): number {
  return entries.reduce((sum, { record }) => sum + record.length, 0);
}
