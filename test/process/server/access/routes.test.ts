/** Every HTTP route, with the rules of the methods that it calls and the users whom they admit. */
import { describe, expect, test } from "vitest";
import { codecOf } from "../../../../src/client/connection/grpc-transport.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import type { RuleName } from "../../../../src/server/access/user.ts";
import { ROUTES } from "../../../../src/server/http/routes.ts";
import { ACCESS, bearer, USERS, type UserName } from "../../../support/access.ts";
import { problem, startApi } from "../../../support/http-api.ts";
import { value } from "../../../support/oracle/serving.ts";

interface Row {
  readonly rules: readonly RuleName[];
  /** Every other user must be refused. */
  readonly allowed: readonly UserName[];
  readonly body?: object;
}

const KEY = "shop/invoices";
const LEASE = { holder: "shop/printer", ttlMs: 60_000 };
const OPEN = "GET /v1/openapi.json";

const TABLE: Readonly<Record<string, Row>> = {
  "POST /v1/timestamps": { rules: ["timestamps"], allowed: ["clock", "worker", "blog"] },
  "POST /v1/sequences/{key}/next": {
    rules: ["read", "create", "take"],
    allowed: ["shop"],
    body: { claim: "order-1", first: 1 },
  },
  "GET /v1/sequences/{key}": { rules: ["read"], allowed: ["shop", "auditor", "operator"] },
  "POST /v1/leases": {
    rules: ["timestamps", "leases", "leases"],
    allowed: ["worker"],
    body: { ...LEASE, holderEpoch: 1 },
  },
  "POST /v1/leases/exclusive": {
    rules: ["timestamps", "leases"],
    allowed: ["worker"],
    body: LEASE,
  },
  "POST /v1/leases/{id}/renew": { rules: ["leases"], allowed: ["worker"] },
  "DELETE /v1/leases/{id}": { rules: ["leases"], allowed: ["worker"] },
  "GET /v1/frontier": { rules: ["user"], allowed: USERS },
};

test("every route has a row in this file, and only the API's description is open", async () => {
  const { server, send } = await startApi({ access: ACCESS });
  const rules = new Map(server.methods.map(({ path, rule }) => [path, rule]));
  const found = ROUTES.map(({ method, path, calls }) => [
    `${method} ${path}`,
    calls.map((call) => rules.get(codecOf(call).path)),
  ]);
  const listed = Object.entries(TABLE).map(([route, row]) => [route, row.rules]);
  expect(found).toEqual([...listed, [OPEN, []]]);
  expect((await send(OPEN)).status).toBe(200);
});

describe.each(["leader", "follower"])("on a %s", (role) => {
  test.each(Object.entries(TABLE))(
    "%s admits only users with the right, and a refusal changes nothing",
    async (route, { allowed, body }) => {
      const leader = await startApi({ access: ACCESS });
      const { serving, address } = leader.server;
      const { send } = role === "leader" ? leader : await startApi({ access: ACCESS }, address);
      value(await serving.getBlocks([{ key: KEY, count: 1 }]));
      const holder = Buffer.from("shop/mailer");
      const held = await serving.acquireLease({ holder, holderEpoch: 1n, ttlMs: 120_000n });
      const line = route.replace("{key}", KEY).replace("{id}", `${value(held).lease.id}`);
      const call = (authorization: string | string[]) =>
        send(line, { headers: { authorization }, body });
      const readState = () =>
        structuredClone([...serving.view.sequences(), ...serving.view.leases()]);

      const before = readState();
      const twice = allowed.flatMap((user) => [bearer(user), bearer(user)]);
      for (const authorization of [[], `Bearer ${createToken().token}`, twice]) {
        const answer = await call(authorization);
        expect(answer).toMatchObject(problem(401, "TSO_UNAUTHENTICATED"));
        expect(answer.headers["www-authenticate"]).toBe("Bearer");
      }
      for (const user of USERS.filter((name) => !allowed.includes(name))) {
        expect(await call(bearer(user)), user).toMatchObject(problem(403, "TSO_DENIED", user));
      }
      expect(readState()).toEqual(before);
      for (const user of allowed) expect((await call(bearer(user))).status, user).toBeLessThan(300);
    },
  );
});

test("a refused request with a first value creates no sequence", async () => {
  const { server, send } = await startApi({ access: ACCESS });
  for (const user of USERS.filter((name) => name !== "shop")) {
    const sending = { headers: { authorization: bearer(user) }, body: { claim: "a", first: 7 } };
    expect((await send(`POST /v1/sequences/${KEY}/next`, sending)).status, user).toBe(403);
    expect([...server.serving.view.sequences()], user).toEqual([]);
  }
});
