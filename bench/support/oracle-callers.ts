/** The callers of this project's leases, claims and HTTP API. Each rejects a wrong answer. */
import { randomUUID } from "node:crypto";
import type * as Client from "tsoracle/client";
import { AwaitingCaller } from "./awaiting-caller.ts";
import { holdersCaller, TokenOrder } from "./holders.ts";
import { http1Poster } from "./http1-caller.ts";

type Connect = (options?: Client.ClientOptions) => Client.OracleClient;

/** The callers share a client, and each has a separate name. */
export function leaseCaller(connect: Connect): AwaitingCaller {
  const { client, hold } = openHolder(connect);
  return holdersCaller(
    async (index) => ({ cycle: () => hold(`names/${index}`, "fail") }),
    () => client.close(),
  );
}

/** Each caller has a separate client, because the waiters of one client would queue inside it. */
export function contendedLeaseCaller(connect: Connect): AwaitingCaller {
  const order = new TokenOrder();
  return holdersCaller(async () => {
    const { client, hold } = openHolder(connect, order);
    return { cycle: () => hold("contended", "wait"), close: () => client.close() };
  });
}

export function claimCaller(connect: Connect): AwaitingCaller {
  const client = connect();
  return new AwaitingCaller(
    async () => (await client.getSeq("claimed", 1, { claim: randomUUID() })).start,
    () => client.close(),
  );
}

export function httpClaimCaller(address: string): AwaitingCaller {
  const { post, close } = http1Poster(address);
  const ask = async (): Promise<bigint> => {
    const header = `idempotency-key: ${randomUUID()}\r\n`;
    const body = await post("/v1/sequences/claimed/next", "{}", header);
    const { start, known } = JSON.parse(body);
    if (known !== false) throw new Error(`a new claim did not take a number: ${body}`);
    return BigInt(start);
  };
  return new AwaitingCaller(ask, close);
}

/** `withLease` only logs a failed release, so an error in the client's log fails the cycle. */
function openHolder(connect: Connect, order?: TokenOrder) {
  let failure: string | undefined;
  const log = (fields: object, text: string): void => {
    if ("error" in fields) failure = `${text}: ${fields.error}`;
  };
  const client = connect({ logger: { debug: log, info: log, warn: log, error: log } });
  const hold = async (name: string, ifHeld: "fail" | "wait"): Promise<bigint> => {
    const granted = await client.withLease(name, { ifHeld }, ({ token }) => {
      order?.check(token);
      return token;
    });
    if (failure !== undefined) throw new Error(failure);
    return granted;
  };
  return { client, hold };
}
