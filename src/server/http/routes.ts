/**
 * The table of routes, which drives dispatch, validation and the OpenAPI document. A route only
 * translates between JSON and the gRPC methods, which enforce all rules and rights.
 */
import type { IncomingMessage } from "node:http";
import type { Messages, Method } from "../../client/connection/transport.ts";
import { Refused } from "../../client/sequences/refused.ts";
import { epochFromParts } from "../../lib/base/epoch.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { EpochWire, RenewLeaseResponse } from "../../lib/gen/tsoracle/v1/tso.ts";
import { describeHold, isHold } from "../../oracle/rules/lost-leases.ts";
import { GRANT_COUNT_MAX, packTimestamp } from "../../oracle/rules/timestamp.ts";
import {
  decimal,
  type Fields,
  flag,
  integer,
  limitedName,
  optional,
  readBody,
  text,
  time,
  toUnixMs,
  U64_DIGITS,
  u64,
  type Values,
  withLength,
} from "./fields.ts";
import { CLAIM_FIELD, readClaim, readKey, readLeaseId } from "./names.ts";
import { describeApi, type Operation } from "./openapi.ts";
import { invalid, Problem, quote } from "./problem.ts";

/** Calls the gRPC methods `M` on the leader, with the rights of the HTTP caller. */
export interface Oracle<M extends Method = Method> {
  call<N extends M>(method: N, request: Messages[N]["request"]): Promise<Messages[N]["response"]>;
  /** @throws Problem if `claimSeq` would refuse the caller for this key. */
  checkTaking(key: string): void;
  /**
   * Whether the client has closed its side of the connection. It may still read the response, or it
   * may have given up, so nothing is allocated for it after a wait.
   */
  readonly mayHaveLeft: boolean;
}

interface Context<M extends Method = Method> {
  readonly oracle: Oracle<M>;
  /** The part of the path that matches `{key}` or `{id}`, still encoded. */
  readonly parameter: string;
  readonly request: IncomingMessage;
  /** Returns the application's operations that the caller may use. */
  readonly listMachines: () => readonly Operation[];
}

export interface Route extends Operation {
  /** The gRPC methods that the route may call. Their access rules are the route's. */
  readonly calls: readonly Method[];
  readonly pattern: RegExp;
  /** Resolves with `undefined` if the answer has no body. @throws Problem */
  readonly run: (body: Uint8Array, context: Context) => Promise<object | undefined>;
}

const epoch = decimal("The epoch of the leader that answered, an integer of 128 bits.");
const key = text("The key of the sequence.");
const holder = limitedName("The name of the lease.", "maxHolderBytes");
const ttlMs = integer(
  "How long the lease lasts after each renewal, in ms. The server's configuration limits it.",
  1,
);
const lease = {
  id: decimal("The ID of the lease. Later leases have higher IDs, so it is a fencing token."),
  upperBoundMs: integer("After a restart or a leader change, all timestamps are above this time."),
  expiresAtMs: integer("When the lease expires by the leader's clock, in ms since 1970."),
  epoch,
};

/** The first route whose path matches is used. Each path has one method. */
export const ROUTES: readonly Route[] = [
  route({
    id: "takeTimestamps",
    method: "POST",
    path: "/v1/timestamps",
    summary: "Allocate consecutive timestamps",
    calls: ["getTs"],
    body: { count: optional(integer("How many to allocate. Default: 1.", 1, GRANT_COUNT_MAX)) },
    answer: {
      timestamp: decimal("The first timestamp: physicalMs * 262144 + logical."),
      count: integer("The number of consecutive timestamps."),
      physicalMs: integer("The physical part, in ms since 1970."),
      logical: integer("The logical part of the first timestamp."),
      epoch,
    },
    run: async ({ count = 1 }, { oracle }) => {
      const granted = await oracle.call("getTs", { count });
      const physicalMs = Number(granted.physicalMs);
      const logical = granted.logicalStart;
      const timestamp = `${packTimestamp({ physicalMs, logical })}`;
      const epoch = formatEpoch({ hi: granted.epochHi, lo: granted.epochLo });
      return { timestamp, count, physicalMs, logical, epoch };
    },
  }),
  route({
    id: "takeNumbers",
    method: "POST",
    path: "/v1/sequences/{key}/next",
    summary: "Allocate the next numbers of a sequence, once for each claim",
    description:
      "Send exactly one claim: either the Idempotency-Key header or the field claim. Every request with the same key, count and claim returns the same numbers.",
    calls: ["peekSeq", "createSeq", "claimSeq"],
    body: {
      count: optional(integer("How many to allocate. Default: 1.", 1, 2 ** 32 - 1)),
      first: optional(u64("Where a new sequence starts, and a floor for any other. Default: 0.")),
      since: optional(
        time(
          "A time before the claim was first used. Required if claims expire, unless the server dates them on arrival.",
        ),
      ),
      claim: CLAIM_FIELD,
    },
    answer: {
      key,
      start: decimal("The first of the numbers."),
      count: integer("The number of consecutive numbers."),
      known: flag("Whether an earlier request with this claim allocated them."),
      epoch,
    },
    run: async ({ count = 1, first, since, claim: inBody }, { oracle, parameter, request }) => {
      const key = readKey(parameter);
      const claim = readClaim(request, inBody);
      const sinceMs =
        since === undefined
          ? undefined
          : BigInt(typeof since === "string" ? toUnixMs(since) : since);
      if (parameter.includes("+")) await refuseNewKey(oracle, key);
      if (first !== undefined) {
        // An administrator may create the sequence, but a denied request must change nothing.
        oracle.checkTaking(key);
        await oracle.call("createSeq", { key, first: BigInt(first), claim });
      }
      const requests = [{ blocks: [{ key, count }], claim, sinceMs, session: undefined }];
      const { answers, epoch } = await oracle.call("claimSeq", { requests });
      const { starts: [start] = [], wasKnown: known = false, refusal } = answers[0] ?? {};
      if (refusal !== undefined) {
        const refused = new Refused(refusal.code, refusal.message, false);
        const { code, detail } = refused.claimError(claim);
        throw new Problem(refused.isOverload ? "TSO_OVERLOADED" : code, detail);
      }
      invariant(start !== undefined, "a claim is granted or refused");
      return { key, start: `${start}`, count, known, epoch: formatEpoch(epoch) };
    },
  }),
  route({
    id: "readSequence",
    method: "GET",
    path: "/v1/sequences/{key}",
    summary: "Read a sequence without allocating from it",
    calls: ["peekSeq"],
    body: {},
    answer: {
      key,
      first: decimal("The first number of the sequence."),
      next: decimal("The lowest number that has not been allocated. It is not reserved."),
      epoch,
    },
    run: async (_, { oracle, parameter }) => {
      const { sequence, epoch } = await oracle.call("peekSeq", { key: readKey(parameter) });
      invariant(sequence !== undefined, "the answer to PeekSeq has a sequence");
      const { key, first, next } = sequence;
      return { key, first: `${first}`, next: `${next}`, epoch: formatEpoch(epoch) };
    },
  }),
  route({
    id: "acquireLease",
    method: "POST",
    path: "/v1/leases",
    summary: "Acquire a lease if it is free, or take it over with a holder epoch",
    calls: ["getTs", "acquireExclusiveLease", "acquireLease"],
    body: {
      holder,
      holderEpoch: optional(
        u64(
          "Acquires the lease even if it is held: a higher value supersedes it, and the same value returns it.",
        ),
      ),
      ttlMs,
    },
    answer: lease,
    run: async ({ holder, holderEpoch, ttlMs }, { oracle }) => {
      if (holderEpoch === undefined) return acquireFreeLease({ holder, ttlMs }, oracle);
      const granted = await oracle.call("acquireLease", {
        holder: Buffer.from(holder),
        holderEpoch: BigInt(holderEpoch),
        ttlMs: BigInt(ttlMs),
      });
      return formatLease(granted.leaseId, granted);
    },
  }),
  route({
    id: "acquireExclusiveLease",
    method: "POST",
    path: "/v1/leases/exclusive",
    summary: "Acquire a lease if it is free, with a request that can wait and be repeated",
    calls: ["getTs", "acquireExclusiveLease"],
    body: {
      holder,
      ttlMs,
      waitMs: optional(integer("How long to wait for another lease to end. Default: 0.", 0, 1_000)),
      holderEpoch: optional(
        withLength(
          u64("A new timestamp, which makes the request repeatable. By default, one is allocated."),
          `${Number.MAX_SAFE_INTEGER}`.length,
          U64_DIGITS,
        ),
      ),
    },
    answer: lease,
    run: (body, { oracle }) => acquireFreeLease(body, oracle),
  }),
  route({
    id: "renewLease",
    method: "POST",
    path: "/v1/leases/{id}/renew",
    summary: "Renew a lease",
    calls: ["renewLease"],
    body: {},
    answer: lease,
    run: async (_, { oracle, parameter }) => {
      const leaseId = readLeaseId(parameter);
      return formatLease(leaseId, await oracle.call("renewLease", { leaseId }));
    },
  }),
  route({
    id: "releaseLease",
    method: "DELETE",
    path: "/v1/leases/{id}",
    summary: "Release a lease. An unknown ID is not an error",
    calls: ["releaseLease"],
    body: {},
    answer: undefined,
    run: async (_, { oracle, parameter }) => {
      await oracle.call("releaseLease", { leaseId: readLeaseId(parameter) });
      return undefined;
    },
  }),
  route({
    id: "readFrontier",
    method: "GET",
    path: "/v1/frontier",
    summary: "Read the lowest bound of any live lease or of the timestamp window",
    calls: ["getSafeFrontier"],
    body: {},
    answer: { physicalMs: integer("The frontier, in ms since 1970."), epoch },
    run: async (_, { oracle }) => {
      const { frontierPhysicalMs, epochHi, epochLo } = await oracle.call("getSafeFrontier", {});
      const epoch = formatEpoch({ hi: epochHi, lo: epochLo });
      return { physicalMs: Number(frontierPhysicalMs), epoch };
    },
  }),
  route({
    id: "describeApi",
    method: "GET",
    path: "/v1/openapi.json",
    summary: "Read this document",
    calls: [],
    body: {},
    answer: { openapi: text("The version of OpenAPI.") },
    run: async (_, { listMachines }) => describeApi([...ROUTES, ...listMachines()]),
  }),
];

/** Returns the path of a request's target, still encoded. @throws Problem */
export function readPath(url: string): string {
  // The query is not quoted, because it may contain a token.
  if (/[?#]/.test(url)) {
    throw invalid(
      `the URL must not have a query or a fragment: send fields in the body, as in curl -d '{"count":2}', and write ? and # in a key as %3F and %23`,
    );
  }
  // A target may be absolute (RFC 9112, section 3.2.2). `URL` would resolve dot segments in a key.
  return url.replace(/^https?:\/\/[^/]+/i, "");
}

/** Returns the route of a request, and its encoded parameter. @throws Problem if there is none. */
export function findRoute(method: string, path: string): readonly [Route, string] {
  for (const each of ROUTES) {
    const match = each.pattern.exec(path);
    if (match === null) continue;
    if (each.method === (method === "HEAD" ? "GET" : method)) return [each, match[1] ?? ""];
    const advice =
      each.id === "readSequence"
        ? "to allocate numbers, use POST /v1/sequences/{key}/next"
        : "see /v1/openapi.json";
    const detail = `${each.path} takes ${each.method}, not ${method}; ${advice}`;
    const allow = each.method === "GET" ? "GET, HEAD" : each.method;
    throw new Problem("TSO_INVALID_ARGUMENT", detail, 405, { allow });
  }
  throw invalid(`unknown path ${quote(path)}; see /v1/openapi.json`, 404);
}

interface Definition<M extends Method, Body extends Fields, Answer extends Fields | undefined>
  extends Operation {
  readonly calls: readonly M[];
  readonly body: Body;
  readonly answer: Answer;
  readonly run: (
    body: Values<Body>,
    context: Context<M>,
  ) => Promise<Answer extends Fields ? Values<Answer> : undefined>;
}

function route<M extends Method, Body extends Fields, Answer extends Fields | undefined>(
  definition: Definition<M, Body, Answer>,
): Route {
  const { path, body, run } = definition;
  const source = path.replace(".", "\\.").replace("{key}", "(.*)").replace("{id}", "([^/]*)");
  return {
    ...definition,
    pattern: new RegExp(`^${source}$`),
    run: (bytes, context) => run(readBody(bytes, body), context),
  };
}

interface FreeLeaseRequest {
  readonly holder: string;
  readonly ttlMs: number;
  readonly waitMs?: number | undefined;
  readonly holderEpoch?: string | number | undefined;
}

async function acquireFreeLease(
  { holder, ttlMs, waitMs = 0, holderEpoch: given }: FreeLeaseRequest,
  oracle: Oracle<"getTs" | "acquireExclusiveLease">,
): Promise<Values<typeof lease>> {
  const holderEpoch = await resolveHolderEpoch(given, oracle);
  const request = { holder: Buffer.from(holder), holderEpoch, ttlMs: BigInt(ttlMs) };
  const ask = (waitMs: number) =>
    oracle.call("acquireExclusiveLease", { ...request, waitMs }).catch((error: unknown) => {
      const isUnknown = error instanceof Problem && error.code === "TSO_OUTCOME_UNKNOWN";
      if (!isUnknown || given !== undefined) throw error;
      // The same request would get another holder epoch, and be refused because of its own lease.
      throw new Problem(
        error.code,
        `the lease ${quote(holder)} may have been granted; to get it, send the request to /v1/leases/exclusive with the holderEpoch ${holderEpoch}, as a string`,
      );
    });
  let answer = await ask(waitMs);
  // A call that has waited is refused even if the other lease has ended.
  if (!answer.granted && waitMs > 0 && !oracle.mayHaveLeft) answer = await ask(0);
  const { lease: found, granted, epoch } = answer;
  invariant(found !== undefined, "the answer to AcquireExclusiveLease has a lease");
  if (granted) return formatLease(found.id, { ...found, epoch });
  const until = new Date(Number(found.expiresAtMs)).toISOString();
  if (isHold(found.holder)) {
    throw new Problem("TSO_LEASE_HELD", describeHold(quote(holder), found.id, until));
  }
  throw new Problem("TSO_LEASE_HELD", `the lease ${quote(holder)} is held until ${until}`);
}

/** Callers with the same holder epoch would share the lease, so a constant or a date is refused. */
async function resolveHolderEpoch(
  given: string | number | undefined,
  oracle: Oracle<"getTs">,
): Promise<bigint> {
  if (given === undefined) {
    const { physicalMs, logicalStart } = await oracle.call("getTs", { count: 1 });
    return packTimestamp({ physicalMs: Number(physicalMs), logical: logicalStart });
  }
  if (BigInt(given) > Number.MAX_SAFE_INTEGER) return BigInt(given);
  throw invalid(
    `holderEpoch ${given} is not a timestamp, and two callers with the same value would both hold the lease: omit it, or take a new one from /v1/timestamps`,
  );
}

function formatLease(id: bigint, granted: RenewLeaseResponse): Values<typeof lease> {
  return {
    id: `${id}`,
    upperBoundMs: Number(granted.tsUpperBound),
    expiresAtMs: Number(granted.expiresAtMs),
    epoch: formatEpoch(granted.epoch),
  };
}

function formatEpoch(parts: EpochWire | undefined): string {
  invariant(parts !== undefined, "the leader's answer has an epoch");
  return `${epochFromParts(parts.hi, parts.lo)}`;
}

/** Encoders of forms write a space as `+`, so such a key could start a second series. */
async function refuseNewKey(oracle: Oracle, key: string): Promise<void> {
  oracle.checkTaking(key);
  await oracle.call("peekSeq", { key }).catch((error: unknown) => {
    if (!(error instanceof Problem) || error.status !== 404) throw error;
    throw invalid(
      `the new key ${quote(key)} has a + in the path, which some clients send for a space; write a space as %20, and a plus sign as %2B`,
    );
  });
}
