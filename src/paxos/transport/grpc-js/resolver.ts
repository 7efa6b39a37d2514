/** Makes grpc-js use the shared lookups. Its own resolver starts a lookup for every channel. */
import { type ChannelOptions, experimental, status } from "@grpc/grpc-js";
import { bareHost } from "../../../lib/net/host.ts";
import { type LookupResult, lookups } from "../../../lib/net/lookup.ts";
import { reasonOf } from "../../../lib/net/reasons.ts";

/** The scheme of a target whose path is HOST:PORT. */
export const PEER_SCHEME = "tsoracle-peer";
/** The channel option with a function to call when the host's addresses have been found. */
export const ON_RESOLVED = "tsoracle.on_resolved";

/** Resolves only once, because a channel serves a single connection attempt. */
class PeerResolver implements experimental.Resolver {
  readonly #host: string;
  readonly #port: number;
  readonly #listener: experimental.ResolverListener;
  readonly #onResolved: (() => void) | undefined;
  #cancel: (() => void) | undefined;

  constructor(
    { path }: experimental.GrpcUri,
    listener: experimental.ResolverListener,
    options: ChannelOptions,
  ) {
    const colon = path.lastIndexOf(":");
    this.#host = bareHost(path.slice(0, colon));
    this.#port = Number(path.slice(colon + 1));
    this.#listener = listener;
    this.#onResolved = options[ON_RESOLVED];
  }

  static getDefaultAuthority({ path }: experimental.GrpcUri): string {
    return path;
  }

  updateResolution(): void {
    this.#cancel ??= lookups.request(this.#host, (result) => this.#onResult(result));
  }

  destroy(): void {
    this.#cancel?.();
  }

  #onResult(result: LookupResult): void {
    if (result.type === "failed") {
      const error = { code: status.UNAVAILABLE, details: reasonOf(result.error) };
      this.#listener(experimental.statusOrFromError(error), {}, null, "");
      return;
    }
    this.#onResolved?.();
    const endpoints = result.addresses.map((host) => ({ addresses: [{ host, port: this.#port }] }));
    this.#listener(experimental.statusOrFromValue(endpoints), {}, null, "");
  }
}

experimental.registerResolver(PEER_SCHEME, PeerResolver);
