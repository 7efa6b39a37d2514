/** What a process of clients that fail is told (`failing-client.ts`), and what it writes. */
import { deserialize } from "node:v8";
import type { Seen } from "../client-history.ts";

/** The first argument, as JSON. */
export interface FailingClientOptions {
  readonly endpoints: readonly string[];
  readonly keys: readonly [string, ...string[]];
  readonly callers: number;
  /** No other process has these numbers. */
  readonly firstCaller: number;
  /** As `parseFailures` reads them. */
  readonly failures: string;
  readonly seed: number;
}

export type Sequence = Seen["sequences"][number];

export type ClientNews =
  /**
   * Of one caller after the other: what it asks, and then the same with what became of it. Nothing
   * did where it was refused.
   */
  | { readonly type: "asks"; readonly request: Sequence }
  | { readonly type: "told"; readonly request: Sequence; readonly isRefused: boolean }
  | { readonly type: "timestamp"; readonly grant: Seen["timestamps"][number] }
  | { readonly type: "wrong"; readonly detail: string };

/** What a process has written so far. */
export function readNews(stdout: string): readonly ClientNews[] {
  const lines = stdout.split("\n").slice(0, -1);
  return lines.map((line) => deserialize(Buffer.from(line, "base64")));
}
