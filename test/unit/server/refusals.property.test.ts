/** Batches of sequence requests meet the access rules and every limit, and are then retried. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { NodeServiceDefinition } from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { methodCodecs } from "../../../src/lib/grpc/method-codec.ts";
import type { SequenceGroup } from "../../../src/oracle/rules/blocks.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import type { Serving } from "../../../src/server/requests/serving.ts";
import { nodeMethods } from "../../../src/server/rpc/node-service.ts";
import { resolveServerOptions } from "../../../src/server/shared/options.ts";
import { ACCESS, bearer } from "../../support/access.ts";
import { startServing } from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import { callMethod } from "../../support/wire/fake-call.ts";
import { ClaimModel } from "../oracle/claim-model.ts";

const node = methodCodecs(NodeServiceDefinition);
const USERS = ["shop", "blog"] as const;
type User = (typeof USERS)[number];

const STATUSES: Readonly<Record<string, Status>> = {
  denied: Status.PERMISSION_DENIED,
  overloaded: Status.RESOURCE_EXHAUSTED,
  "claim-differs": Status.ALREADY_EXISTS,
  "claim-limit": Status.RESOURCE_EXHAUSTED,
  "key-limit": Status.RESOURCE_EXHAUSTED,
  "unknown-session": Status.NOT_FOUND,
};

const MARKS = [
  ...["claim", "session"].flatMap((type) => [
    `a ${type} is granted after: denied`,
    `a ${type} is granted after: overloaded`,
    `a ${type} is granted next to: denied`,
    `a ${type} is repeated next to: denied`,
    `a ${type} is repeated next to: key-limit`,
  ]),
  "a claim is repeated next to: claim-limit",
  "a session is granted after: unknown-session",
];
const reached = new Reached();

const request = fc.record({
  type: fc.constantFrom("claim", "session"),
  blocks: fc.uniqueArray(
    fc.record({
      key: fc.constantFrom("shop/a", "shop/a", "shop/a", "shop/b", "shop/c", "blog/a"),
      count: fc.constantFrom(1, 1, 1, 2, 3),
    }),
    { minLength: 1, maxLength: 2, selector: ({ key }) => key },
  ),
  /** Selects an earlier request instead, counted backwards. */
  age: fc.option(fc.nat(9), { nil: undefined, freq: 2 }),
});
type Drawn = typeof request extends fc.Arbitrary<infer T> ? T : never;

const step = fc.record({
  /** Calls that arrive together. */
  calls: fc.array(fc.array(request, { minLength: 1, maxLength: 5 }), {
    minLength: 1,
    maxLength: 3,
  }),
  /** Only a single call is made by `blog`, which presents the session of `shop`. */
  user: fc.constantFrom<User[]>("shop", "shop", "blog"),
  /** The prefixes of both users from now on. */
  take: fc.constantFrom(["shop/"], ["shop/", "blog/"], ["shop/", "blog/"], ["blog/"]),
});

interface Sent {
  readonly type: Drawn["type"];
  readonly blocks: SequenceGroup;
  readonly serial: number;
  readonly refusals: Set<string>;
}

function connect(serving: Serving) {
  const methods = nodeMethods(serving, { version: "0", startedAtMs: 0 });
  const call = (user: User, name: string, bytes: Uint8Array) =>
    callMethod(methods, name, bytes, { authorization: bearer(user), isPrivate: true });
  return {
    async openSession(): Promise<bigint> {
      const { message } = await call("shop", "OpenSession", node.openSession.encodeRequest({}));
      return node.openSession.decodeResponse(message ?? assert.fail("no session")).id;
    },
    /** Returns the first values of each request, as the model does, or the status of its refusal. */
    async send(user: User, id: bigint, sent: readonly Sent[]): Promise<(string | number)[]> {
      const requests = sent.map(({ type, blocks, serial }) => ({
        blocks: [...blocks],
        claim: type === "claim" ? `order ${serial}` : "",
        session: type === "claim" ? undefined : { id, serial: BigInt(serial), done: 0n },
      }));
      const { code, message } = await call(
        user,
        "ClaimSeq",
        node.claimSeq.encodeRequest({ requests }),
      );
      if (message === undefined) return sent.map(() => code);
      return node.claimSeq
        .decodeResponse(message)
        .answers.map(
          ({ refusal, starts, wasKnown }) =>
            refusal?.code ?? `${starts}${wasKnown ? " again" : ""}`,
        );
    },
  };
}

function noteAnswers(sent: readonly Sent[], answers: readonly string[]): void {
  const refusals = answers.filter((answer) => !/^\d/.test(answer));
  for (const [at, { type, refusals: earlier }] of sent.entries()) {
    const answer = answers[at] ?? "";
    if (refusals.includes(answer)) {
      earlier.add(answer);
      continue;
    }
    const subject = `a ${type} is ${answer.endsWith("again") ? "repeated" : "granted"}`;
    for (const reason of refusals) reached.note(`${subject} next to: ${reason}`);
    for (const reason of earlier) reached.note(`${subject} after: ${reason}`);
  }
}

property(
  "a denied or refused request leaves no trace, and no limit keeps a retry from its numbers",
  fc.property(
    fc.noBias(
      fc.record({
        maxKeys: fc.constantFrom(1, 2, 100, 100),
        maxCount: fc.constantFrom(2, 100),
        maxClaims: fc.constantFrom(2, 4, 100),
        pendingMax: fc.constantFrom(1, 1, 2, 100),
      }),
    ),
    fc.noBias(fc.array(step, { maxLength: 30, size: "max" })),
    async ({ maxClaims, pendingMax, ...low }, steps) => {
      const options = { limits: low, claims: { max: maxClaims }, pendingMax, access: ACCESS };
      const { serving, driver } = await startServing(options);
      const client = connect(serving);
      const id = await client.openSession();
      const model = new ClaimModel({ ...DEFAULT_LIMITS, ...low });
      model.configure({ maxClaims, retentionMs: 0, maxSessions: 1 });
      const session = model.open() ?? assert.fail();
      const all: Sent[] = [];
      const select = ({ age, type, blocks }: Drawn): Sent => {
        const earlier = age === undefined ? undefined : all.at(-1 - age);
        if (earlier === undefined) {
          all.push({ type, blocks, serial: all.length + 1, refusals: new Set() });
        }
        return earlier ?? all.at(-1) ?? assert.fail();
      };

      for (const { calls: drawn, user, take } of steps) {
        const access = Object.fromEntries(USERS.map((name) => [name, { ...ACCESS[name], take }]));
        serving.access.setRules(resolveServerOptions({ driver, access }).access ?? assert.fail());
        const calls = drawn
          .slice(0, user === "blog" ? 1 : undefined)
          .map((each) => each.map(select));
        const responses = await Promise.all(calls.map((sent) => client.send(user, id, sent)));
        let waiting = 0;
        for (const [at, sent] of calls.entries()) {
          const isDenied = ({ blocks }: Sent) =>
            blocks.some(({ key }) => !take.some((prefix) => key.startsWith(prefix)));
          const isOverloaded = !sent.every(isDenied) && ++waiting > pendingMax;
          const answers = sent.map((each) => {
            const { type, blocks, serial } = each;
            if (isOverloaded) return "overloaded";
            if (isDenied(each)) return "denied";
            if (type === "claim") return model.answer({ type, blocks, name: `order ${serial}` });
            if (user === "blog") return "unknown-session";
            return model.answer({ type, blocks, id: session, serial, done: 0 });
          });
          const expected = answers.map((answer) =>
            /^\d/.test(answer) ? answer : (STATUSES[answer] ?? Status.INVALID_ARGUMENT),
          );
          assert.deepEqual(responses[at], expected, "only a granted request takes numbers, once");
          noteAnswers(sent, answers);
        }
        const stored = Array.from(
          serving.view.sequences(),
          ([key, { next }]) => [key, next] as const,
        );
        assert.deepEqual(new Map(stored), model.next, "a refused request takes no number");
        assert.equal(
          serving.view.claims?.count,
          model.claims.size,
          "a refused claim is not stored",
        );
      }
      serving.stop();
    },
  ),
  { runs: 300, quickRuns: 120, afterRuns: reached.require(120, MARKS) },
);
