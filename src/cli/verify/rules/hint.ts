import { LeaderHint } from "../../../lib/gen/tsoracle/v1/tso.ts";
import { type Endpoint, parseEndpoint } from "../../../lib/net/endpoint.ts";

/** Decodes the leader-hint trailer. */
export function readHint(trailer: Uint8Array | undefined): {
  readonly endpoint?: Endpoint | undefined;
  readonly fault?: string;
} {
  if (trailer === undefined) return {};
  let named: string | undefined;
  try {
    ({ leaderEndpoint: named } = LeaderHint.decode(trailer));
  } catch {
    return { fault: "sent a leader hint that cannot be decoded" };
  }
  if (named === undefined) return {};
  const parsed = parseEndpoint(named);
  return parsed === undefined || parsed.scheme !== undefined
    ? { fault: `sent the leader hint ${JSON.stringify(named)}, which is not HOST:PORT` }
    : { endpoint: parsed.endpoint };
}
