/** The clients of the failover benchmarks. */
import { Client, credentials, type ServiceError } from "@grpc/grpc-js";
import { messageOf } from "../../src/lib/base/errors.ts";
import type { ManagedNode } from "../../test/support/processes/node-group.ts";
import { until } from "../../test/support/until.ts";
import type { Method } from "./puts.ts";
import { ETCD_PUT } from "./puts.ts";
import { print, type Settings } from "./rounds.ts";

/**
 * A follower forwards a put to the failed leader, where it is lost, so a long timeout would measure
 * the client instead of etcd.
 */
const ETCD_ATTEMPT_MS = 50;
const PROBE_MS = 1_000;
const GET_TS: Method = { path: "/tsoracle.v1.TsoService/GetTs", request: Buffer.of(0x08, 1) };
/** A fault follows one to two times this long of calls, so its time between heartbeats is random. */
export const LEAD_MS = 250;
/** The calls before the first fault, as a share of `--warm-up`. The waits are mostly for timers. */
const WARM_UP_SHARE = 1 / 20;

export async function warmUp(call: () => Promise<unknown>, settings: Settings): Promise<void> {
  for (let made = 0; made < settings.warmUp * WARM_UP_SHARE; made++) await call();
}

/** Makes one call after another. */
export class Caller<Answer> {
  readonly #calls: Promise<void>;
  #onAnswer: (began: number, answer: Answer) => void = () => undefined;
  #ended = false;

  constructor(call: () => Promise<Answer>) {
    this.#calls = this.#repeat(call);
  }

  /** Resolves with the first answer that `isAwaited` accepts. */
  nextAnswer(isAwaited: (answer: Answer, began: number) => boolean): Promise<Answer> {
    return new Promise((resolve) => {
      this.#onAnswer = (began, answer) => isAwaited(answer, began) && resolve(answer);
    });
  }

  /** Resolves with the first answer to a call that begins after now. */
  nextCall(): Promise<Answer> {
    const now = performance.now();
    return this.nextAnswer((_, began) => began > now);
  }

  async close(): Promise<void> {
    this.#ended = true;
    await this.#calls;
  }

  async #repeat(call: () => Promise<Answer>): Promise<void> {
    while (!this.#ended) {
      const began = performance.now();
      try {
        const answer = await call();
        this.#onAnswer(began, answer);
      } catch (error) {
        print({ line: "failed-call", error: messageOf(error) });
      }
    }
  }
}

/** A put stays with the member that last answered, and tries the next after an error or a timeout. */
export function connectToEtcd(endpoints: readonly string[]) {
  const members = endpoints.map(createClient);
  let index = 0;
  return {
    put: async (): Promise<void> => {
      for (; ; index = (index + 1) % members.length) {
        const member = members[index];
        if (member === undefined) throw new RangeError("etcd has no endpoints");
        if ((await attempt(member, ETCD_PUT, ETCD_ATTEMPT_MS)) === undefined) return;
      }
    },
    close: (): void => {
      for (const member of members) member.close();
    },
  };
}

/**
 * Resolves once `node` redirects callers to a leader, or has become the leader.
 * @throws Error if the node exits, or does neither within a minute
 */
export async function follows(node: ManagedNode): Promise<void> {
  const client = createClient(node.endpoint);
  const probe = async (): Promise<true | undefined> => {
    node.check();
    const error = await attempt(client, GET_TS, PROBE_MS);
    if (error === undefined) return true;
    return error.metadata.get("tsoracle-leader-hint-bin")[0]?.length ? true : undefined;
  };
  try {
    await until(`${node.endpoint} has a leader`, probe, 20);
  } finally {
    client.close();
  }
}

function createClient(address: string): Client {
  return new Client(address, credentials.createInsecure(), {
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 100,
  });
}

/** Resolves with the error of one call, if it fails. */
function attempt(
  client: Client,
  { path, request }: Method,
  timeoutMs: number,
): Promise<ServiceError | undefined> {
  const bytes = (buffer: Buffer): Buffer => buffer;
  const options = { deadline: Date.now() + timeoutMs };
  return new Promise((resolve) => {
    client.makeUnaryRequest(path, bytes, bytes, request, options, (error) =>
      resolve(error ?? undefined),
    );
  });
}
