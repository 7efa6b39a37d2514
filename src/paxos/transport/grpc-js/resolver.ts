/** Makes grpc-js use the shared lookups. Its own resolver starts a lookup for every channel. */
import { type ChannelOptions, experimental, status } from "@grpc/grpc-js";
import { parseHostPort, toUrlHost } from "../../../lib/base/host-port.ts";
import { type LookupResult, lookups } from "../../../lib/net/lookup.ts";
import { reasonOf } from "../../../lib/net/reasons.ts";
import { nextTick } from "../../../lib/platform/schedulers.ts";

/** The scheme of a target whose path is HOST:PORT. */
export const PEER_SCHEME = "tsoracle-peer";
/** The channel option with a function to call when the host's addresses have been found. */
export const ON_RESOLVED = "tsoracle.on_resolved";

/** Resolves only once, because a channel serves a single connection attempt. */
class PeerResolver implements experimental.Resolver {
  readonly #address: string;
  readonly #listener: experimental.ResolverListener;
  readonly #onResolved: (() => void) | undefined;
  #cancel: (() => void) | undefined;

  constructor(
    { path }: experimental.GrpcUri,
    listener: experimental.ResolverListener,
    options: ChannelOptions,
  ) {
    this.#address = path;
    this.#listener = listener;
    this.#onResolved = options[ON_RESOLVED];
  }

  /** grpc-js builds a URL from the result. */
  static getDefaultAuthority({ path }: experimental.GrpcUri): string {
    const parsed = parseHostPort(path);
    return parsed.status === "valid" ? `${toUrlHost(parsed.host)}:${parsed.port}` : path;
  }

  updateResolution(): void {
    const parsed = parseHostPort(this.#address);
    if (parsed.status === "invalid") {
      // grpc-js does not allow a resolver to call its listener synchronously.
      nextTick(() => this.#fail(`its address is not HOST:PORT: ${parsed.problem}`));
      return;
    }
    this.#cancel ??= lookups.request(parsed.host, (result) => this.#onResult(result, parsed.port));
  }

  destroy(): void {
    this.#cancel?.();
  }

  #onResult(result: LookupResult, port: number): void {
    if (result.type === "failed") {
      this.#fail(reasonOf(result.error));
      return;
    }
    this.#onResolved?.();
    const endpoints = result.addresses.map((host) => ({ addresses: [{ host, port }] }));
    this.#listener(experimental.statusOrFromValue(endpoints), {}, null, "");
  }

  #fail(details: string): void {
    const error = { code: status.UNAVAILABLE, details };
    this.#listener(experimental.statusOrFromError(error), {}, null, "");
  }
}

experimental.registerResolver(PEER_SCHEME, PeerResolver);
