/**
 * Takes an invoice number exactly once with a claim (an idempotency key), using only the .proto
 * file, as a client in any other language would. The program requests the number of one order
 * twice, from the nodes whose addresses it is given, or else from a temporary server.
 *
 *     npx tsx examples/raw-claims.ts [HOST:PORT...]
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import {
  type Client,
  credentials,
  loadPackageDefinition,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { memoryDriver } from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { leaderIn } from "./raw-client.ts";

interface ClaimSeqResponse {
  /** One answer per request, in order. `refusal` is null if the numbers were granted. */
  readonly answers: readonly [
    {
      readonly starts: readonly string[];
      readonly wasKnown: boolean;
      readonly refusal: { readonly code: number; readonly message: string } | null;
    },
  ];
}

type ClaimSeq = (
  request: object,
  options: { readonly deadline: number },
  done: (error: ServiceError | null, response: ClaimSeqResponse) => void,
) => void;

/** The statuses that a retry cannot change. A server without claims returns `UNIMPLEMENTED`. */
const PERMANENT = [
  status.INVALID_ARGUMENT,
  status.PERMISSION_DENIED,
  status.UNAUTHENTICATED,
  status.UNIMPLEMENTED,
];

const proto = fileURLToPath(import.meta.resolve("tsoracle/proto/tsoracle/node/v1/node.proto"));
const loaded = loadPackageDefinition(loadSync(proto, { longs: String, defaults: true }));
const { NodeService } = (
  loaded as unknown as {
    readonly tsoracle: {
      readonly node: {
        readonly v1: {
          readonly NodeService: new (
            address: string,
            security: object,
          ) => Client & {
            readonly claimSeq: ClaimSeq;
          };
        };
      };
    };
  }
).tsoracle.node.v1;

const given = process.argv.slice(2);
const server =
  given.length === 0
    ? await OracleServer.start({ driver: memoryDriver(), listen: "127.0.0.1:0" })
    : undefined;
const endpoints = server === undefined ? given : [server.address ?? ""];
let turn = 0;
let client = connect();

/**
 * Retries for up to 30 seconds. The claim ensures that the order gets only one number. After an
 * error, the order may already own one, so call this function again later.
 */
async function numberOf(order: string): Promise<string> {
  const request = { requests: [{ blocks: [{ key: "trial/invoices", count: 1 }], claim: order }] };
  for (const endsAt = Date.now() + 30_000; ;) {
    const result = await new Promise<ClaimSeqResponse | ServiceError>((resolve) =>
      client.claimSeq(request, { deadline: Date.now() + 2_000 }, (error, response) =>
        resolve(error ?? response),
      ),
    );
    if ("answers" in result) {
      const [{ starts, refusal }] = result.answers;
      if (refusal !== null) throw new Error(refusal.message);
      return starts[0] ?? "";
    }
    if (PERMANENT.includes(result.code) || Date.now() > endsAt) throw result;
    client.close();
    client = connect(leaderIn(result.metadata.get("tsoracle-leader-hint-bin")[0]));
    await setTimeout(100); // An election may be in progress.
  }
}

/** Connects to the leader that a node has named, or else to the next node. */
function connect(leader?: string) {
  const address = leader ?? endpoints[turn++ % endpoints.length] ?? "";
  return new NodeService(address, credentials.createInsecure());
}

console.log("order-4711 has number", await numberOf("order-4711"));
console.log("order-4712 has number", await numberOf("order-4712"));
console.log("order-4711 still has number", await numberOf("order-4711"));
client.close();
await server?.close();
