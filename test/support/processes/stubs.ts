/**
 * A client that uses the generated stubs directly, with one connection, no retries and unmodified
 * statuses. Each answer has the call's start and end times, on the monotonic clock that all
 * processes of a machine share.
 */
import { type Client, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import { NodeServiceDefinition } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { TsoServiceDefinition } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { type ClientOf, grpcJsClient, type Method } from "../wire/grpc-js-services.ts";

export type Answer<Response> = { readonly invokedAt: bigint; readonly respondedAt: bigint } & (
  | { readonly ok: true; readonly value: Response }
  | { readonly ok: false; readonly error: ServiceError }
);

/** A timeout that only a hang should reach. */
const HANG_MS = 60_000;

export class Stubs {
  readonly tso: ClientOf<typeof TsoServiceDefinition>;
  readonly node: ClientOf<typeof NodeServiceDefinition>;

  constructor(address: string) {
    const options = { "grpc.use_local_subchannel_pool": 1, "grpc.enable_retries": 0 };
    const insecure = credentials.createInsecure();
    this.tso = grpcJsClient(TsoServiceDefinition, address, insecure, options);
    this.node = grpcJsClient(NodeServiceDefinition, address, insecure, {
      channelOverride: this.tso.getChannel(),
    });
  }

  ask<Request, Response>(
    client: Client,
    method: Method<Request, Response>,
    request: Request,
    deadlineMs = HANG_MS,
  ): Promise<Answer<Response>> {
    return new Promise((resolve) => {
      const invokedAt = process.hrtime.bigint();
      method.call(
        client,
        request,
        new Metadata(),
        { deadline: Date.now() + deadlineMs },
        (error, value) => {
          const times = { invokedAt, respondedAt: process.hrtime.bigint() };
          resolve(error === null ? { ok: true, value, ...times } : { ok: false, error, ...times });
        },
      );
    });
  }

  close(): void {
    this.tso.close();
  }
}

export function timesOf({ invokedAt, respondedAt }: Answer<unknown>): {
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
} {
  return { invokedAt, respondedAt };
}
