/**
 * Takes an invoice number exactly once with a claim (an idempotency key), using only the .proto
 * file, as a client in any other language would. The program starts a temporary server, and
 * requests the number of one order twice.
 *
 *     npx tsx examples/raw-claims.ts
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type Client, credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import { memoryDriver } from "tsoracle";
import { OracleServer } from "tsoracle/server";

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
  done: (error: { readonly code: number } | null, response: ClaimSeqResponse) => void,
) => void;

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

const server = await OracleServer.start({ driver: memoryDriver(), listen: "127.0.0.1:0" });
const client = new NodeService(server.address ?? "", credentials.createInsecure());

/** Retries until the server responds. The claim ensures that the order gets only one number. */
async function numberOf(order: string): Promise<string> {
  const request = { requests: [{ blocks: [{ key: "invoices", count: 1 }], claim: order }] };
  for (;;) {
    const answer = await new Promise<ClaimSeqResponse | undefined>((resolve, reject) =>
      client.claimSeq(request, { deadline: Date.now() + 2_000 }, (error, response) => {
        if (error === null) {
          resolve(response);
        } else if (error.code === status.UNIMPLEMENTED) {
          reject(error); // this server does not support claims
        } else {
          resolve(undefined);
        }
      }),
    );
    if (answer === undefined) {
      await setTimeout(100);
      continue;
    }
    const [{ starts, refusal }] = answer.answers;
    if (refusal !== null) throw new Error(refusal.message);
    return starts[0] ?? "";
  }
}

console.log("order-4711 has number", await numberOf("order-4711"));
console.log("order-4712 has number", await numberOf("order-4712"));
console.log("order-4711 still has number", await numberOf("order-4711"));
client.close();
await server.close();
