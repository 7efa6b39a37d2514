/**
 * The calls with a claim in the applications' property, and what their callers must observe:
 *
 * - A claim takes effect at most once for each user, and every repeat receives the first result.
 * - Another command or input is refused once the claim has taken effect, and only then.
 * - A user's call is also refused if it has taken effect without a user, as before access rules.
 * - A refusal is not stored.
 * - A restore keeps a claim exactly if it keeps the call.
 */
import { isDeepStrictEqual } from "node:util";
import * as fc from "fast-check";
import { expect } from "vitest";
import {
  command,
  defineMachine,
  OracleError,
  type State,
  type Transaction,
  table,
} from "../../../src/app/index.ts";
import type { AppClient } from "../../../src/client/app/connect.ts";
import type { TestCluster } from "../../../src/testing/index.ts";
import { Builds, kind, node, type Operation } from "../../support/app-run.ts";
import type { Reached } from "../../support/reached.ts";

/** `undefined` stands for the callers on a node. */
type User = "ann" | "bob" | undefined;

interface Request {
  readonly user: User;
  /** The claim, which is also in the input, so that a payment shows which call has made it. */
  readonly order: string;
  readonly command: "pay" | "quote";
  /** Whether the command refuses until credit has been granted. */
  readonly onCredit: boolean;
}

interface Receipt {
  /** Differs at each run of a command. */
  readonly run: number;
  readonly version: number;
}

interface Payment extends Receipt, Pick<Request, "order" | "onCredit"> {
  readonly user: string | undefined;
}

interface Attempt extends Operation<Receipt> {
  readonly request: Request;
  readonly node: number;
}

const state = { payments: table<number, Payment>(), flags: table<"credit", true>() };
type Tables = State<typeof state>;
type Input = Pick<Request, "order" | "onCredit">;

export const SHOP_OPTIONS = {
  expose: { shop: ["pay", "quote"] },
  access: { ann: { call: { shop: true } }, bob: { call: { shop: true } } },
} as const;

/** Adds the machine `shop`, which has no idempotency of its own, to each release of the ledger. */
export class ShopBuilds extends Builds {
  #runs = 0;

  override of(release: number) {
    return () => {
      const previous = defineMachine(this.#listOptions(1));
      const shop =
        release < 2
          ? previous
          : defineMachine({ ...this.#listOptions(2), previous, migrate: () => undefined });
      return { ...super.of(release)(), shop };
    };
  }

  #listOptions(version: number) {
    const quote = (): Receipt => ({ run: ++this.#runs, version });
    const pay = ({ payments, flags }: Tables, { order, onCredit }: Input, tx: Transaction) => {
      const receipt = quote();
      payments.set(payments.size, { ...receipt, order, onCredit, user: tx.user });
      return onCredit && !flags.has("credit") ? tx.refuse("no credit") : receipt;
    };
    // The schema adds a default that differs at each call.
    const validate = (input: unknown) => ({ value: { ...(input as Input), id: ++this.#runs } });
    const commands = {
      pay: command({ "~standard": { validate } }, pay),
      quote: (_: Tables, _input: Input) => quote(),
      grantCredit: ({ flags }: Tables) => flags.set("credit", true),
    };
    return { state, commands, version, keepClaimsDays: 1 };
  }
}

type Release = ReturnType<ReturnType<ShopBuilds["of"]>>;

const user = fc.constantFrom<User[]>(undefined, undefined, "ann", "bob");
const deadlineMs = fc.constantFrom(2, 6, 4_000);
/** The weights are relative to those of the steps in `app-run.ts`. */
export const CLAIM_STEPS = [
  kind(6, "claim", {
    node,
    deadlineMs,
    request: fc.record({
      user,
      command: fc.constantFrom("pay", "pay", "quote"),
      onCredit: fc.constantFrom(false, false, true),
    }),
    /** The pause before a repeat from the next node, which may overlap the first attempt. */
    repeatsAfterMs: fc.option(fc.constantFrom(0, 4, 10), { freq: 2, nil: undefined }),
  }),
  kind(6, "repeat", {
    node,
    deadlineMs,
    /** The number of later attempts than the one that is repeated. */
    age: fc.nat(5),
    change: fc.constantFrom(undefined, undefined, "user", "command", "input"),
  }),
] as const;
type Step = (typeof CLAIM_STEPS)[number]["arbitrary"] extends fc.Arbitrary<infer T> ? T : never;

export const CLAIM_MARKS = [
  "a repeat from another node after an unknown outcome",
  "a repeat on a leader that has installed a snapshot",
  "a repeat after a migration",
  "another input",
  "another command",
  "a success after a refusal",
  "two users with one claim",
  "a user's repeat of a call without a user",
];

const PATIENT_MS = 100_000;
const CHANGES = {
  user: (request: Request): Request => ({ ...request, user: request.user ? undefined : "ann" }),
  command: (request: Request): Request => ({
    ...request,
    command: request.command === "pay" ? "quote" : "pay",
  }),
  input: (request: Request): Request => ({ ...request, onCredit: !request.onCredit }),
};

export class ClaimedCalls {
  readonly #cluster: TestCluster<Release>;
  readonly #reached: Reached;
  readonly #clients = new Map<User, AppClient<Release>>();
  #attempts: Attempt[] = [];
  #members: readonly number[];
  #clock = 0;
  #orders = 0;

  constructor(cluster: TestCluster<Release>, reached: Reached) {
    this.#cluster = cluster;
    this.#reached = reached;
    this.#members = cluster.ids;
  }

  async take(step: Step): Promise<void> {
    const cluster = this.#cluster;
    const running = cluster.ids.filter((id) => cluster.isRunning(id));
    const id = running[step.node % running.length];
    if (id === undefined) return;
    if (step.type === "repeat") {
      const { request } = this.#attempts.at(-1 - step.age) ?? this.#attempts[0] ?? {};
      if (request === undefined) return;
      void this.#attempt(
        id,
        step.change ? CHANGES[step.change](request) : request,
        step.deadlineMs,
      );
      return;
    }
    const request = { ...step.request, order: this.#createOrder() };
    void this.#attempt(id, request, step.deadlineMs);
    if (step.repeatsAfterMs === undefined) return;
    await cluster.pass(step.repeatsAfterMs);
    const next = running[(step.node + 1) % running.length] ?? id;
    if (cluster.isRunning(next)) void this.#attempt(next, request, 4_000);
  }

  /** Makes a claim while a node of the new cluster is down, and then lets that node lead. */
  async leadFromSnapshot(): Promise<void> {
    const cluster = this.#cluster;
    const leader = await cluster.serves();
    const { log } = cluster.node(leader);
    const id = leader === 1 ? 2 : 1;
    const to = cluster.node(id).log.node;
    const countInstalls = () => cluster.reached.get("snapshot/installed") ?? 0;
    await cluster.node(leader).machines.shop.quote({ order: "", onCredit: false });
    cluster.kill(id);
    const order = this.#createOrder();
    const request = { user: undefined, order, command: "pay", onCredit: false } as const;
    // Each repeat adds an entry, so that the leader compacts its log.
    for (const _ of Array(35)) await this.#attempt(leader, request, PATIENT_MS);
    const installs = countInstalls();
    cluster.restart(id);
    const restarted = await cluster.until(
      "a restart",
      () => cluster.isRunning(id) && cluster.node(id),
    );
    await restarted.read(() => true, { deadlineMs: PATIENT_MS });
    await cluster.until("the restarted node leads", async () => {
      if (cluster.leader !== id) await log.transferLeadership({ to });
      await cluster.pass(200);
      return cluster.leader !== leader;
    });
    await this.#attempt(id, request, PATIENT_MS);
    if (cluster.leader === id && countInstalls() > installs) {
      this.#reached.note("a repeat on a leader that has installed a snapshot");
    }
  }

  /** Makes a new claim of each kind on a healthy cluster. */
  async addClaims(): Promise<void> {
    const [id = 1] = this.#members;
    for (const command of ["pay", "quote"] as const) {
      const request = { user: undefined, order: this.#createOrder(), command, onCredit: false };
      expect((await this.#attempt(id, request, PATIENT_MS)).error).toBeUndefined();
    }
  }

  /** Makes claims that a restore leaves out. Their repeats must then run, as new calls do. */
  async addLostClaims(): Promise<void> {
    const kept = [...this.#attempts];
    await this.addClaims();
    const lost = this.#attempts.slice(kept.length);
    // The same claim with another input would be refused if the claim had outlived its call.
    const error = new OracleError("TSO_CLOSED", "a restore has discarded the call");
    this.#attempts = [
      ...kept,
      ...lost.map(({ request, node, began }) => {
        return { request: CHANGES.input(request), node, began, ended: began, error };
      }),
    ];
  }

  /** Repeats every request on the healthy `members`, and then checks all attempts. */
  async check(members: readonly number[]): Promise<void> {
    const cluster = this.#cluster;
    await cluster.until("all attempts have ended", () =>
      this.#attempts.every(({ ended }) => ended !== undefined),
    );
    this.#members = members;
    this.#clients.clear();
    const first = cluster.node(members[0] ?? 1);
    const patient = { deadlineMs: PATIENT_MS };
    const readPayments = () => first.read(({ shop }) => [...shop.payments.values()], patient);
    for (const payment of await readPayments()) this.#checkExplained(payment);

    await first.machines.shop.grantCredit(undefined, patient);
    const requests = new Map(
      this.#attempts.map(({ request }) => [formatRequest(request), request]),
    );
    const last = await Promise.all(
      [...requests.values()].map((request, at) =>
        this.#attempt(members[at % members.length] ?? 1, request, PATIENT_MS),
      ),
    );
    const failures = last.filter(({ error }) => error && codeOf(error) !== "TSO_CLAIM_DIFFERS");
    expect(failures, "with credit, a healthy cluster answers every claim").toEqual([]);

    const payments = await readPayments();
    const version = first.status().machines.find(({ name }) => name === "shop")?.version;
    for (const claim of new Set(last.map(({ request }) => formatClaim(request)))) {
      const attempts = this.#attempts.filter(({ request }) => formatClaim(request) === claim);
      const own = payments.filter((payment) => formatClaim(payment) === claim);
      if (this.#checkWithoutUser(claim, attempts)) {
        expect(own, `${claim} has taken effect without a user`).toEqual([]);
        this.#reached.note("a user's repeat of a call without a user");
      } else if (this.#checkClaim(claim, attempts, own).version !== version) {
        this.#reached.note("a repeat after a migration");
      }
    }
    if (new Set(payments.map(({ order }) => order)).size < payments.length) {
      this.#reached.note("two users with one claim");
    }
  }

  #checkExplained(payment: Payment): void {
    const made = formatRequest({ ...payment, command: "pay" });
    const causes = this.#attempts.filter(
      ({ request, error }) => formatRequest(request) === made && (!error || isUnknown(error)),
    );
    expect(causes.length, `the attempts that can have made ${made}`).toBeGreaterThan(0);
  }

  /** Returns whether the user has only repeated a call that took effect first without a user. */
  #checkWithoutUser(claim: string, attempts: readonly Attempt[]): boolean {
    const findEarlier = ({ request }: Attempt) => {
      const wanted = request.user && formatRequest({ ...request, user: undefined });
      return this.#attempts.filter((each) => each.value && formatRequest(each.request) === wanted);
    };
    for (const attempt of attempts.filter(({ value }) => value !== undefined)) {
      const same = attempts.filter((each) => isDeepStrictEqual(each.request, attempt.request));
      const began = Math.min(...same.map((each) => each.began));
      const known = findEarlier(attempt).filter(({ ended = began }) => ended < began);
      expect(known, `${claim} does not repeat a call without a user`).toEqual([]);
    }
    return attempts.every((each) => each.value === undefined && findEarlier(each).length > 0);
  }

  /** Returns the claim's result. */
  #checkClaim(claim: string, attempts: readonly Attempt[], payments: readonly Payment[]): Receipt {
    const returned = attempts.filter(({ value }) => value !== undefined);
    const { request, value = expect.fail(`${claim} is never accepted`) } = returned[0] ?? {};
    const { user, order, command, onCredit } = request ?? expect.unreachable();
    expect(payments, `${claim} takes effect once`).toEqual(
      command === "pay" ? [{ ...value, user, order, onCredit }] : [],
    );
    const knownAt = Math.min(...returned.map(({ ended = 0 }) => ended));
    for (const each of attempts) {
      const isSame = each.request.command === command && each.request.onCredit === onCredit;
      const code = codeOf(each.error);
      if (each.value !== undefined) {
        expect(each.request, `${claim} is accepted with one request`).toEqual(request);
        expect(each.value, `a repeat of ${claim} receives the first result`).toEqual(value);
        this.#noteRepeat(each, attempts);
      } else if (code === "TSO_CLAIM_DIFFERS") {
        expect(isSame, `${claim} is refused only with another request`).toBe(false);
        this.#reached.note(each.request.command === command ? "another input" : "another command");
      } else if (code === "TSO_COMMAND_REFUSED") {
        expect(each.request).toMatchObject({ command: "pay", onCredit: true });
        expect(each.began, `${claim} does not run once it has a result`).toBeLessThan(knownAt);
        if (isSame) this.#reached.note("a success after a refusal");
      } else {
        expect(each.error).toBeInstanceOf(OracleError);
        expect(["TSO_COMMAND_FAILED", "TSO_INVALID_ARGUMENT"]).not.toContain(code);
      }
    }
    return value;
  }

  #noteRepeat({ request, node, began }: Attempt, attempts: readonly Attempt[]): void {
    const isEarlier = (each: Attempt) =>
      isUnknown(each.error) && each.node !== node && (each.ended ?? began) < began;
    if (request.user === undefined && attempts.some(isEarlier)) {
      this.#reached.note("a repeat from another node after an unknown outcome");
    }
  }

  #createOrder(): string {
    return `order ${++this.#orders}`;
  }

  async #attempt(id: number, request: Request, deadlineMs: number): Promise<Attempt> {
    const { user, order, command, onCredit } = request;
    const attempt: Attempt = { request, node: id, began: this.#clock++ };
    // Neither the order of the fields nor an undefined field makes another input.
    const input =
      this.#attempts.push(attempt) % 2 ? { order, onCredit } : { onCredit, order, note: undefined };
    const caller = user === undefined ? this.#cluster.node(id) : this.#connect(user);
    await caller.machines.shop[command](input, { claim: order, deadlineMs }).then(
      (value) => Object.assign(attempt, { value, ended: this.#clock++ }),
      (error) => Object.assign(attempt, { error, ended: this.#clock++ }),
    );
    return attempt;
  }

  #connect(user: User): AppClient<Release> {
    const client = this.#clients.get(user) ?? this.#cluster.connect({ user }, this.#members);
    this.#clients.set(user, client);
    return client;
  }
}

function formatClaim({ user, order }: Pick<Payment, "user" | "order">): string {
  return `${order} of ${user ?? "the nodes"}`;
}

function formatRequest(request: Omit<Request, "user"> & Pick<Payment, "user">): string {
  return `${formatClaim(request)}: ${request.command}${request.onCredit ? " on credit" : ""}`;
}

function codeOf(error: unknown): string | undefined {
  return error instanceof OracleError ? error.code : undefined;
}

function isUnknown(error: unknown): boolean {
  return error instanceof OracleError && error.outcome === "unknown";
}
