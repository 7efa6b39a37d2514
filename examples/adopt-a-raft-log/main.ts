/**
 * Adds the oracle to a Raft log that already has a snapshot and an entry. README.md has the steps.
 *
 *     npx tsx examples/adopt-a-raft-log/main.ts
 */
import type { AppliedAt, ReplicatedLog, RestoreSink, Slot, StateMachine } from "tsoracle";
import { blockStarts, channel, epoch, logDriver, takeBlocks } from "tsoracle";
import { OracleClient } from "tsoracle/client";
import { OracleServer } from "tsoracle/server";
import { AdoptedState, type Kind } from "./adopted-state.ts";

const encode = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));
const decode = (bytes: Uint8Array) => JSON.parse(Buffer.from(bytes).toString());

/** Existing writers append directly to the log, so the machine itself validates each command. */
function readCommand(bytes: Uint8Array): { order: string | undefined; paid: number } | undefined {
  try {
    const { order, paid = 0 } = decode(bytes);
    if (order !== undefined && typeof order !== "string") return undefined;
    return Number.isSafeInteger(paid) ? { order, paid } : undefined;
  } catch {
    return undefined; // An exception in `apply` would stop every node.
  }
}

class Ledger implements StateMachine {
  /** An order's index is its invoice number. */
  books = { orders: [] as string[], paid: 0 };

  check(command: Uint8Array, at: AppliedAt): Uint8Array | undefined {
    const order = readCommand(command)?.order;
    if (order === undefined) return encode("only a valid order takes a number");
    const existing = this.books.orders.indexOf(order);
    if (existing !== -1) return encode(existing); // A retry receives the original number.
    const [number] = blockStarts(at.earlier[0]);
    return number === BigInt(this.books.orders.length) ? undefined : encode("wrong number");
  }

  apply(command: Uint8Array): Uint8Array {
    const fields = readCommand(command);
    if (fields === undefined) return encode("invalid command");
    const { order, paid } = fields;
    this.books.paid += paid;
    return encode(order === undefined ? "paid" : this.books.orders.push(order) - 1);
  }

  capture() {
    const chunk = encode(this.books);
    return { chunks: () => [chunk], release: () => undefined };
  }

  stage(): RestoreSink {
    const chunks: Uint8Array[] = [];
    const install = () => {
      this.books = decode(Buffer.concat(chunks));
    };
    return {
      write: (chunk) => void chunks.push(chunk),
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}

// The application has stored this snapshot and this entry before the adoption.
let snapshot = { index: 5, kind: "plain" as Kind, chunks: [encode({ orders: ["a"], paid: 10 })] };
let entries = [{ index: 6, term: 1n, kind: "plain" as Kind, bytes: encode({ order: "b" }) }];

async function run(term: bigint, order: string, isFirst: boolean): Promise<void> {
  const ledger = new Ledger();
  const state = new AdoptedState(ledger);
  const apply = ({ index, term, kind, bytes }: (typeof entries)[number]) => {
    const at = { slot: index as Slot, epoch: epoch(term), earlier: [] };
    return { type: "applied" as const, ...at, result: state.apply(kind, bytes, at) };
  };
  const commit = (kind: Kind, bytes: Uint8Array) => {
    const entry = { index: snapshot.index + entries.length + 1, term, kind, bytes };
    entries.push(entry);
    return apply(entry);
  };
  await state.restore(snapshot.kind, snapshot.chunks);
  for (const entry of entries) apply(entry);

  const log: ReplicatedLog = {
    propose: async (command) => commit("envelope", command),
    barrier: async () => undefined,
    confirm: async () => true,
    membersWithoutFormat: () => [],
    async *leadership({ signal } = {}) {
      const ended = new Promise((resolve) => signal?.addEventListener("abort", resolve));
      yield { role: "leader", epoch: epoch(term) };
      await ended;
    },
  };
  const driver = logDriver({ log: channel(log, "oracle"), machine: state.oracle });
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  for await (const { type } of server.states()) if (type === "serving") break;
  const client = OracleClient.connect(`${server.address}`);
  if (isFirst) await client.initSeq("invoices", BigInt(ledger.books.orders.length));

  const number = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };
  const outcome = await channel(log, "ledger").proposeTogether([number], encode({ order }));
  commit("plain", encode({ paid: 5 })); // An existing writer continues unchanged.
  console.log(outcome.type, ledger.books);

  for (const part of [client, server, driver]) await part.close();
  snapshot = { index: snapshot.index + entries.length, ...(await state.snapshot()) };
  entries = [];
}

await run(2n, "c", true);
await run(3n, "d", false);
