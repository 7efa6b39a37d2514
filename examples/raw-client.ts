/** A client for `tsoracle.v1` that uses only the .proto files, as in any other language. */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import {
  type Client,
  credentials,
  loadPackageDefinition,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import { loadSync, type MessageTypeDefinition } from "@grpc/proto-loader";

const proto = fileURLToPath(import.meta.resolve("tsoracle/proto/tsoracle/v1/tso.proto"));
const definition = loadSync(proto, { longs: String, defaults: true });

type Reply = Readonly<Record<string, string>>;
type Call = (
  request: object,
  options: { readonly deadline: number },
  done: (error: ServiceError | null, response: Reply) => void,
) => void;

export interface RawClient {
  /** Calls a method by its name. 64-bit numbers are returned as strings. */
  call(method: string, request?: object): Promise<Reply>;
  close(): void;
}

export function rawClient(address: string): RawClient {
  const loaded = loadPackageDefinition(definition) as unknown as {
    readonly tsoracle: {
      readonly v1: {
        readonly TsoService: new (address: string, security: object, options: object) => Client;
      };
    };
  };
  const client = new loaded.tsoracle.v1.TsoService(address, credentials.createInsecure(), {
    "grpc.max_reconnect_backoff_ms": 500,
  });
  const methods = client as unknown as Readonly<Record<string, Call>>;
  return {
    call: (method, request = {}) =>
      new Promise((resolve, reject) => {
        const deadline = Date.now() + 10_000;
        methods[method]?.call(client, request, { deadline }, (error, response) =>
          error === null ? resolve(response) : reject(error),
        );
      }),
    close: () => client.close(),
  };
}

/**
 * A client of a cluster. It follows the leader hints of the nodes, and tries the next node if one
 * cannot be reached.
 */
export function clusterClient(endpoints: readonly [string, ...string[]]): RawClient {
  const clients = new Map<string, RawClient>();
  let leader: string = endpoints[0];
  let next = 0;
  const call = async (method: string, request?: object): Promise<Reply> => {
    for (const endsAt = Date.now() + 30_000; ;) {
      const target = leader;
      const client = clients.get(target) ?? rawClient(target);
      clients.set(target, client);
      try {
        return await client.call(method, request);
      } catch (error) {
        const { code, metadata } = error as ServiceError;
        // Only a node that is not the leader sends this trailer, so the request had no effect.
        // During an election, GetTs fails with this status but without the trailer.
        const [hint] = metadata.get("tsoracle-leader-hint-bin");
        const isElection = code === status.FAILED_PRECONDITION && method === "getTs";
        const isUnreachable = code === status.UNAVAILABLE || code === status.DEADLINE_EXCEEDED;
        const isRetryable = hint !== undefined || isElection || isUnreachable;
        if (!isRetryable || Date.now() > endsAt) throw error;
        if (leader === target) {
          leader = leaderIn(hint) ?? endpoints[++next % endpoints.length] ?? target;
        }
        // Without the trailer the node may have granted the numbers, and a retry would take the
        // next ones: the caller must decide.
        if (hint === undefined && method.startsWith("getSeq")) throw error;
        await setTimeout(20); // wait for the election
      }
    }
  };
  return {
    call,
    close: () => {
      for (const client of clients.values()) client.close();
    },
  };
}

/** Decodes the trailer, a `LeaderHint`. It is empty while the node knows no leader. */
export function leaderIn(hint: string | Buffer | undefined): string | undefined {
  const { deserialize } = definition["tsoracle.v1.LeaderHint"] as MessageTypeDefinition<
    object,
    { readonly leaderEndpoint?: string }
  >;
  return hint instanceof Buffer ? deserialize(hint).leaderEndpoint || undefined : undefined;
}

/** Returns the timestamp of a `getTs` reply as one 64-bit number. */
export function packed(reply: Reply): bigint {
  return (BigInt(reply["physicalMs"] ?? 0) << 18n) | BigInt(reply["logicalStart"] ?? 0);
}
