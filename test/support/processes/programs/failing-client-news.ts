/** The options and the output format of `failing-client.ts`. */
import { deserialize } from "node:v8";
import type { Seen } from "../client-history.ts";

/** The first argument, as JSON. */
export interface FailingClientOptions {
  readonly endpoints: readonly string[];
  readonly keys: readonly [string, ...string[]];
  readonly callers: number;
  /** The ID of this process's first caller. IDs are unique across processes. */
  readonly firstCaller: number;
  /** The failures, in the format of `parseFailures`. */
  readonly failures: string;
  readonly seed: number;
}

export type Sequence = Seen["sequences"][number];

export type ClientNews =
  /**
   * A caller reports each request before sending it, and again with its outcome. A refused request
   * had no effect.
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
