import { LEADER_HINT_TRAILER } from "../../lib/base/leader-hint.ts";
import type { Field } from "../../lib/grpc/core/service.ts";

/** Returns the leader-hint trailer (an encoded `LeaderHint`), or `undefined` if it is absent. */
export function findLeaderHint(trailers: readonly Field[]): Uint8Array | undefined {
  const value = trailers.find(([name]) => name === LEADER_HINT_TRAILER)?.[1];
  // a proxy may have joined several trailers of this name with commas
  return value === undefined ? undefined : Buffer.from(value.split(",")[0] ?? "", "base64");
}
