/** Nodes of an embedded application on one in-memory log, in virtual time. */
import { embedInWorld } from "../../../../src/app/embedded/embed.ts";
import {
  defineMachine,
  type EmbeddedLog,
  type EmbeddedOptions,
  type Machines,
  type Table,
  type Transaction,
  table,
} from "../../../../src/app/index.ts";
import { HostLogNode } from "../../../../src/backends/host-log/node.ts";
import type { HostLogOptions, LogBackend } from "../../../../src/backends/host-log/options.ts";
import { decodeRecord } from "../../../../src/backends/host-log/record.ts";
import { type LogFields, silentLogger } from "../../../../src/lib/base/logger.ts";
import type { FaultyProcess } from "../../../support/host-log/faulty-process.ts";
import { HANG_LIMIT_MS, Hosts } from "../../../support/host-log/hosts.ts";

export interface Invoice {
  readonly ref: string;
}

/** Has no idempotency key, so a call that runs twice takes two numbers. */
export function issue(
  { invoices }: { invoices: Pick<Table<number, Invoice>, "set"> },
  ref: string,
  tx: Transaction,
) {
  const number = Number(tx.nextNumber("invoices", { first: 1n }));
  invoices.set(number, { ref: ref.slice(0, 20) });
  return number;
}

export const LEDGER = {
  state: { invoices: table<number, Invoice>() },
  feed: { retentionBytes: 64_000_000 },
  commands: { issue },
};
export const ledger = defineMachine(LEDGER);

interface LogOptions extends Partial<HostLogOptions> {
  /** Gives the node timers and a connection that a test can pause or cut. It ignores `appendMs`. */
  readonly process?: FaultyProcess;
}

interface PodOptions extends LogOptions {
  /** Makes the log behave like another implementation. */
  readonly alter?: (log: EmbeddedLog) => void;
  readonly options?: EmbeddedOptions;
}

export class Pods implements Disposable {
  readonly hosts = new Hosts({ isConsecutive: true });
  /** The warnings and errors of all applications. */
  readonly logged: { event: string; message: string }[] = [];
  /** The duration of an append. */
  appendMs = 1;
  /** Whether the nodes that start next have the product's time limit for commands. */
  hasTimeLimit = false;
  #starts = 0;

  get events(): readonly string[] {
    return this.logged.map(({ event }) => event);
  }

  get records() {
    return this.hosts.log.entries.map(({ bytes }) => decodeRecord(bytes));
  }

  /** Opens a log without starting the application. The first node leads. */
  async open<M extends Machines>(machines: M, { process, ...options }: LogOptions = {}) {
    const { prng } = this.hosts;
    const { timers } = process ?? this.hosts;
    const node = ++this.#starts;
    const world = {
      timers,
      random: () => prng.next(),
      startId: `pod-${node}`,
      writer: `pod-${node}`,
    };
    const commandLimitMs = this.hasTimeLimit ? undefined : HANG_LIMIT_MS;
    const embedded = embedInWorld(machines, { ...world, serverTimers: timers, commandLimitMs });
    const backend: LogBackend = process ?? {
      ...this.hosts.backend,
      append: (bytes) => this.pass(this.appendMs).then(() => this.hosts.backend.append(bytes)),
    };
    const log = await HostLogNode.open(
      { backend, machine: embedded.machine, node, init: node === 1, ...options },
      world,
    );
    if (node === 1) await log.lead();
    return { ...embedded, log };
  }

  async start<M extends Machines>(machines: M, { alter, options, ...rest }: PodOptions = {}) {
    const { start, log } = await this.open(machines, rest);
    alter?.(log);
    const keep = ({ event }: LogFields, message: string) =>
      void this.logged.push({ event: String(event), message });
    const logger = { ...silentLogger, warn: keep, error: keep };
    const app = await start(log, {
      clock: this.hosts.timers.wall,
      heartbeatMs: 0,
      logger,
      ...options,
    });
    const listProblems = () => app.server.readings().log?.problems ?? [];
    return { ...app, log, start, listProblems };
  }

  pass(ms: number): Promise<void> {
    return this.hosts.pass(ms);
  }

  [Symbol.dispose](): void {
    this.hosts[Symbol.dispose]();
  }
}

/** Returns the numbers from 1 to `count`. */
export function countTo(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index + 1);
}
