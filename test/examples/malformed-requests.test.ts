/** Sends malformed requests to each hand-written example machine, through its validation. */
import { readdirSync } from "node:fs";
import { inspect } from "node:util";
import { compileFunction } from "node:vm";
import { transformSync } from "rolldown/utils";
import * as tsoracle from "tsoracle";
import { simulateMachine } from "tsoracle/testing";
import { expect, test } from "vitest";
import { encodeInvoice, Ledger as HostLedger } from "../../examples/bring-your-own-log/ledger.ts";
import { decode, encode, Ledger } from "../../examples/hand-written-service/invoices.ts";
import { listMalformedRequests } from "../support/malformed-requests.ts";
import { ROOT, readFile } from "../support/manual.ts";

interface Proposal {
  readonly bytes: Uint8Array | undefined;
  readonly takesNumber?: boolean;
}

interface Subject<M> {
  create(): M;
  /** Valid requests. Each proposal replaces `ID`, so that it is not refused as a retry. */
  readonly valid: readonly object[];
  /** Refuses a request by returning no bytes, or by throwing a `TypeError` or a `SyntaxError`. */
  validate(body: Uint8Array): Proposal | undefined;
  state(machine: M): unknown;
  numbers?(machine: M): Iterable<number | string>;
}

type Machine<Fields> = tsoracle.StateMachine & Fields;
type Table<Value = unknown> = Map<string, Value>;

const CASES: Record<string, (file: string) => Promise<void>> = {
  "paxos-piggyback.ts": (file) => {
    const { create, toCommand } = load(file, "Ledger", "async function serve");
    return simulate<Machine<{ customers: Table; invoices: Table<{ number: number }> }>>({
      create,
      valid: [{ newCustomer: "ada" }, { id: "ID", customer: "ada", cents: 1 }],
      validate: (body) => toCommand(decode(body)),
      state: ({ customers, invoices }) => [...customers, ...invoices],
      numbers: ({ invoices }) => [...invoices.values()].map(({ number }) => number),
    });
  },
  "replicated-map.ts": (file) => {
    const { create, toCommand } = load(file, "MapMachine", "const method");
    return simulate<Machine<{ map: Table }>>({
      create,
      valid: [{ key: "ID", value: "a" }],
      validate: (body) => ({ bytes: toCommand(decode(body)) }),
      state: ({ map }) => [...map],
    });
  },
  "simulate-your-machine.ts": (file) => {
    const { create, toCommand } = load(file, "Warehouse", "function simulate");
    return simulate<Machine<{ stock: Table }>>({
      create,
      valid: [{ item: "nut", add: 3, reserve: 2 }],
      validate: (body) => ({ bytes: toCommand(decode(body)) }),
      state: ({ stock }) => [...stock],
    });
  },
  "break-your-failover.ts": async (file) => {
    const { create, toCommand } = load(file, "Ledger", "// Part 2");
    const alone: Subject<Machine<{ invoices: Table<{ number: number }> }>> = {
      create,
      valid: [{ id: "ID", cents: 1 }],
      validate: (body) => ({ bytes: toCommand(decode(body).id, decode(body).cents) }),
      state: ({ invoices }) => [...invoices],
    };
    await simulate(alone);
    await simulate({
      ...alone,
      validate: (body) => ({ bytes: alone.validate(body)?.bytes, takesNumber: true }),
      numbers: ({ invoices }) => [...invoices.values()].map(({ number }) => number),
    });
  },
  "adopt-a-raft-log/main.ts": async (file) => {
    const plain: Subject<Machine<{ books: { orders: string[] } }>> = {
      create: load(file, "Ledger", "let snapshot").create,
      valid: [{ order: "ID" }, { paid: 5 }],
      validate: (bytes) => ({ bytes }),
      state: ({ books }) => books,
    };
    await simulate(plain);
    await simulate({
      ...plain,
      validate: (bytes) => ({ bytes, takesNumber: true }),
      numbers: ({ books }) => books.orders.keys(),
    });
  },
  "bring-your-own-log/ledger.ts": async () => {
    const otherWriter: Subject<HostLedger> = {
      create: () => new HostLedger(),
      valid: [
        { type: "order", id: "ID", cents: 5 },
        { type: "outbox-sent", ids: ["7"] },
      ],
      validate: (bytes) => ({ bytes }),
      state: ({ orders, outbox }) => [...orders, ...outbox],
    };
    await simulate(otherWriter);
    await simulate({
      ...otherWriter,
      valid: [{ id: "ID", publishes: true }],
      validate(body) {
        const { id, publishes } = decode(body);
        return { bytes: encodeInvoice(id, publishes), takesNumber: true };
      },
      numbers: (ledger) => ledger.listInvoices(0).map(({ number }) => number),
    });
  },
  "hand-written-service/invoices.ts": () => {
    const service = readFile("examples/hand-written-service/node.ts");
    const route = new RegExp(/ = \/(.+)\/\.exec\(url\)/.exec(service)?.[1] ?? "");
    return simulate<Ledger>({
      create: () => new Ledger(),
      valid: [{ id: "ID", amount: 5 }],
      validate(body) {
        const { id = "", amount = "" } = decode(body);
        const [, orderId, cents] = route.exec(`/invoices/${id}?cents=${amount}`) ?? [];
        const bytes = encode({ type: "invoice", orderId, cents: Number(cents) });
        return orderId ? { bytes, takesNumber: true } : undefined;
      },
      state: ({ invoices }) => [...invoices],
      numbers: ({ invoices }) => [...invoices.values()].map(({ number }) => number),
    });
  },
};

test.each(Object.entries(CASES))("%s withstands malformed requests", (file, run) => run(file));

test("every hand-written machine of the examples has a case", () => {
  const files = readdirSync(`${ROOT}/examples`, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .filter((file) => /\bstage\(\).*\{$/m.test(readFile(`examples/${file}`)));
  expect(files.toSorted()).toEqual(Object.keys(CASES).toSorted());
});

/** Evaluates an example up to `end`, because importing it would run its demonstration. */
function load(file: string, machine: string, end: string) {
  const [source = ""] = readFile(`examples/${file}`).split(end);
  const { code } = transformSync(file, source.replace(/^import [^;]+;/gm, ""));
  const parts = `{ create: () => new ${machine}(), toCommand: (...args) => toCommand(...args) }`;
  return compileFunction(`${code}; return ${parts};`, [], { contextExtensions: [tsoracle] })();
}

/** Runs simulations until every request that passes the validation has reached the machine. */
async function simulate<M extends tsoracle.StateMachine>(subject: Subject<M>): Promise<void> {
  const { numbers } = subject;
  const valid = subject.valid.map((request) => JSON.stringify(request));
  const passes = (body: string) => validate(subject, body)?.bytes !== undefined;
  expect(valid.filter(passes)).toEqual(valid);
  const pending = new Set(listMalformedRequests(...subject.valid).filter(passes));
  const sent = new Map<string, { body: string; takesNumber: boolean }>();
  // Unlike JSON, `inspect` distinguishes `undefined`, `NaN` and `Infinity` from `null`.
  const state = (machine: M) =>
    inspect(subject.state(machine), { depth: null, maxArrayLength: null, compact: true });

  function create(): M {
    const machine = subject.create();
    const { apply, check } = machine;
    const note = (bytes: Uint8Array) => pending.delete(sent.get(bytes.join())?.body ?? "none");
    machine.apply = (bytes, at) => {
      note(bytes);
      return apply.call(machine, bytes, at);
    };
    machine.check = (bytes, at) => {
      note(bytes);
      return check?.call(machine, bytes, at);
    };
    return machine;
  }

  /** Without `numbers`, the simulator does not restore a snapshot after every entry. */
  async function expectRestores(machine: M): Promise<void> {
    const copy = subject.create();
    const sink = copy.stage();
    const view = machine.capture();
    for await (const chunk of view.chunks()) await sink.write(chunk);
    view.release();
    (await sink.finish()).install();
    expect(state(copy)).toBe(state(machine));
  }

  for (let seed = 1; seed === 1 || pending.size > 0; seed++) {
    expect(seed, `no run has applied ${[...pending]}`).toBeLessThan(100);
    const machines = new Set<M>();
    await simulateMachine({
      seed,
      events: 300,
      create,
      state,
      check: (machine) => void machines.add(machine),
      command(random) {
        const bodies = pending.size > 0 && random.chance(0.7) ? [...pending] : valid;
        const body = bodies[random.below(bodies.length)] ?? "";
        const { bytes = new Uint8Array(), takesNumber = false } =
          validate(subject, body.replace("ID", `id-${sent.size}`)) ?? {};
        sent.set(bytes.join(), { body, takesNumber });
        return bytes;
      },
      numbers: numbers && {
        take: (bytes) =>
          sent.get(bytes.join())?.takesNumber ? [{ key: "invoices", count: 1 }] : [],
        list: (machine) => Array.from(numbers(machine), (number) => BigInt(number)),
        idempotent: true,
      },
    });
    for (const machine of machines) await expectRestores(machine);
  }
}

function validate<M>(subject: Subject<M>, body: string): Proposal | undefined {
  try {
    return subject.validate(Buffer.from(body));
  } catch (error) {
    if (error instanceof TypeError || error instanceof SyntaxError) return undefined;
    throw error;
  }
}
