/** Hosts of a ledger and the oracle on one in-memory log, in virtual time. */
import { embedInWorld } from "../../../src/app/embedded/embed.ts";
import type { Machines } from "../../../src/app/node/options.ts";
import { HostLogNode } from "../../../src/backends/host-log/node.ts";
import type { HostLogOptions, LogBackend } from "../../../src/backends/host-log/options.ts";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { blockStarts, logDriver, OracleMachine, takeBlocks } from "../../../src/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng, type Prng } from "../../../src/lib/base/prng.ts";
import type { Timers } from "../../../src/lib/platform/timers.ts";
import type { AppliedAt, RestoreSink, StateMachine } from "../../../src/log.ts";
import type { HostLogRecoveryOptions } from "../../../src/recovery/host-log/options.ts";
import { recoverInWorld } from "../../../src/recovery/host-log/recover.ts";
import { OracleServer } from "../../../src/server/server.ts";
import { extendTimers, IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { SHORT_WINDOWS } from "../../../src/testing/failover/node.ts";
import { LossyLog } from "./lossy-log.ts";

export type Host = Awaited<ReturnType<Hosts["start"]>>;
type Parts = { readonly journal?: Journal; readonly timers?: Timers };

/**
 * A time limit for embedded commands that catches only hangs. A busy machine can reach the default
 * limit, and would thereby change the outcome of a run in virtual time.
 */
export const HANG_LIMIT_MS = 60_000;

/** Stores every command that it receives, so that a repeated one shows. */
export class Journal implements StateMachine {
  lines: {
    text: string;
    slot?: number;
    position?: number | undefined;
    number?: number | undefined;
  }[] = [];
  readonly #refused: string | undefined;

  /** @param refused the command that `check` refuses */
  constructor(refused?: string) {
    this.#refused = refused;
  }

  get texts(): readonly string[] {
    return this.lines.map(({ text }) => text);
  }

  check(command: Uint8Array): Uint8Array | undefined {
    return Buffer.from(command).toString() === this.#refused ? new Uint8Array() : undefined;
  }

  apply(command: Uint8Array, { slot, position, earlier }: AppliedAt): Uint8Array {
    const [number] = blockStarts(earlier[0]).map(Number);
    this.lines.push({ text: Buffer.from(command).toString(), slot, position, number });
    return Buffer.from(`${number}`);
  }

  capture() {
    const chunk = Buffer.from(JSON.stringify(this.lines));
    return { chunks: () => [chunk], release: () => undefined };
  }

  stage(): RestoreSink {
    let lines: Journal["lines"] = [];
    const discard = () => undefined;
    const install = () => {
      this.lines = lines;
    };
    const write = (chunk: Uint8Array) => {
      lines = JSON.parse(Buffer.from(chunk).toString());
    };
    return { write, discard, finish: () => ({ install, discard }) };
  }
}

export class Hosts {
  readonly prng: Prng;
  readonly log: LossyLog;
  backend: LogBackend;
  readonly #virtual = new IdleTimers();
  readonly timers = extendTimers(this.#virtual);
  #starts = 0;

  constructor({ seed = 1, isConsecutive = false } = {}) {
    this.prng = createPrng(seed);
    const step = () => (isConsecutive ? 1 : this.prng.pick([1, 2, 1_000]));
    this.log = new LossyLog(step);
    this.backend = this.log.connect(isConsecutive);
  }

  /** Gives later starts an empty snapshot store, and returns the old store's newest snapshot. */
  async replaceStorage(): Promise<Uint8Array> {
    const newest = await this.backend.loadSnapshot();
    this.backend = this.log.connect(this.backend.isConsecutive === true);
    return newest ?? new Uint8Array();
  }

  recover(options: Partial<HostLogRecoveryOptions> & { snapshot: Uint8Array }) {
    const oracle = new OracleMachine();
    const machine = envelope({ oracle, journal: new Journal() });
    return recoverInWorld(
      { backend: this.backend, oracle, machine, hostChannel: "journal", ...options },
      { timers: this.timers, random: () => 0, writer: `recovery-${++this.#starts}` },
    );
  }

  /** Opens the log without a server, so no command is proposed. */
  async open(
    options: Partial<HostLogOptions> = {},
    { journal = new Journal(), timers = this.timers }: Parts = {},
  ) {
    const oracle = new OracleMachine();
    const node = ++this.#starts;
    const log = await HostLogNode.open(
      {
        backend: this.backend,
        node,
        machine: envelope({ oracle, journal }),
        hostChannel: "journal",
        ...options,
      },
      { timers, random: () => this.prng.next(), writer: `start-${node}` },
    );
    return { log, oracle, journal, timers };
  }

  async start(options: Partial<HostLogOptions> = {}, parts: Parts = {}) {
    const { log, oracle, journal, timers } = await this.open(options, parts);
    const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
    const server = await OracleServer.inWorld(
      {
        driver,
        clock: timers.wall,
        heartbeatMs: 0,
        logStatus: () => log.status(),
        ...SHORT_WINDOWS,
      },
      timers,
    );
    // The server also fails when its log is closed, but `log.done` has resolved by then.
    const done = Promise.race([log.done, server.done]);
    done.catch(() => undefined); // A test of one failure awaits `log.done` instead.
    return { log, oracle, journal, server, done, issue: createIssue(log) };
  }

  /** Starts a host that has defined machines alongside its journal. */
  async startEmbedded<M extends Machines>(
    machines: M,
    options: Partial<HostLogOptions> = {},
    { timers = this.timers, partBytes }: { timers?: Timers; partBytes?: number | undefined } = {},
  ) {
    const journal = new Journal();
    const node = ++this.#starts;
    const startId = `start-${node}`;
    const random = () => this.prng.next();
    const { machine, oracle, start } = embedInWorld<M>(
      { ...machines, journal },
      { timers, serverTimers: timers, random, startId, partBytes, commandLimitMs: HANG_LIMIT_MS },
    );
    const log = await HostLogNode.open(
      { backend: this.backend, node, machine, hostChannel: "journal", ...options },
      { timers, random, writer: startId },
    );
    const app = await start(log, {
      clock: timers.wall,
      heartbeatMs: 0,
      logger: silentLogger,
      ...SHORT_WINDOWS,
    });
    const { server, done } = app;
    return { log, oracle, journal, server, done, issue: createIssue(log), app };
  }

  /** Appends entries as a writer that does not use tsoracle, and returns the last position. */
  async write(...texts: readonly string[]): Promise<number> {
    return Math.max(
      ...(await Promise.all(texts.map((text) => this.backend.append(Buffer.from(text))))),
    );
  }

  pass(ms: number): Promise<void> {
    return new Promise((resolve) => this.timers.after(ms, resolve));
  }

  /** Takes time without running any timer, as synchronous code does. */
  block(ms: number): void {
    this.#virtual.skip(ms);
  }

  [Symbol.dispose](): void {
    this.#virtual.freeze();
  }
}

function createIssue(log: HostLogNode) {
  const own = channel(log, "journal");
  const number = { channel: "oracle", command: takeBlocks({ key: "receipts", count: 1 }) };
  return (order: string) => own.proposeTogether([number], Buffer.from(order));
}
