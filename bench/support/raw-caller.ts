/**
 * A minimal grpc-js client that encodes requests once and parses replies by hand. The same code
 * calls both sides of a ratio.
 */
import { Client, credentials, type ServiceError } from "@grpc/grpc-js";
import type { Caller, CallFigures, Load } from "./sides.ts";

export interface Method {
  readonly path: string;
  readonly request: Buffer;
  /**
   * Decodes a reply.
   * @defaultValue parses it as protobuf, and returns its first number
   */
  readonly decode?: ((bytes: Buffer) => unknown) | undefined;
}

const identity = (bytes: Buffer): Buffer => bytes;

export class RawCaller implements Caller {
  readonly #client: Client;
  readonly #method: Method;

  constructor(address: string, method: Method) {
    this.#client = new Client(address, credentials.createInsecure());
    this.#method = method;
  }

  /**
   * Runs `callers` for `seconds`, each with one call at a time.
   * @throws the status of the first call that fails
   */
  run({ callers, seconds }: Load): Promise<CallFigures> {
    return new Promise((resolve, reject) => {
      const client = this.#client;
      const { path, request, decode = firstNumber } = this.#method;
      const latenciesUs = new Float64Array(Math.ceil(100_000 * seconds));
      let calls = 0;
      let active = callers;
      const began = performance.now();
      const until = began + seconds * 1000;
      function call(before: number): void {
        client.makeUnaryRequest(path, identity, decode, request, (error: ServiceError | null) => {
          if (error !== null) return reject(error);
          const after = performance.now();
          latenciesUs[calls++] = (after - before) * 1000;
          if (after < until) return call(after);
          active -= 1;
          if (active === 0) {
            resolve({
              calls,
              seconds: (after - began) / 1000,
              latenciesUs: latenciesUs.subarray(0, calls),
            });
          }
        });
      }
      for (let i = 0; i < callers; i++) call(performance.now());
    });
  }

  async close(): Promise<void> {
    this.#client.close();
  }
}

/**
 * Parses an entire reply and returns its first number. Strings and nested messages are skipped.
 * Numbers above 2^53 are inexact.
 */
function firstNumber(bytes: Buffer): number {
  let first: number | undefined;
  for (let at = 0; at < bytes.length; ) {
    const tag = bytes[at++] ?? 0;
    let value = 0;
    for (let unit = 1; ; unit *= 128) {
      const byte = bytes[at++];
      if (byte === undefined) throw new RangeError("the reply ends within a number");
      value += (byte & 0x7f) * unit;
      if (byte < 0x80) break;
    }
    if ((tag & 7) === 2) at += value;
    else first ??= value;
  }
  return first ?? 0;
}
