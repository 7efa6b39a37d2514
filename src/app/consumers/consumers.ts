/** The consumers of one machine on one node. Each competes with the other nodes for a lease. */
import { Aborts } from "../../base/aborts.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import type { OracleClient } from "../../client/oracle-client.ts";
import { captureContext, runDetached } from "../../context.ts";
import { listConsumers, type StoredConsumer } from "../../machine/built-ins/cursors.ts";
import { findHead, formatCursor } from "../../machine/feed.ts";
import { FEED_TABLE } from "../../machine/tables/catalog.ts";
import type { Members } from "../members/members.ts";
import { Delivery, type DeliveryParts, type Subscription } from "./delivery.ts";
import {
  type ConsumeOptions,
  type Consumer,
  type ConsumerHandler,
  checkArguments,
  checkName,
} from "./options.ts";
import { type ConsumerStatus, measureConsumer } from "./status.ts";

export interface ConsumersParts extends DeliveryParts {
  readonly oracle: OracleClient;
  readonly members: Members;
  /** Returns the wall clock, in ms since 1970. */
  readonly clock: () => number;
}

interface Runner extends Subscription {
  readonly closing: AbortController;
  /** The newest cursor that precedes every command called after `consume`, if there was a feed. */
  head: string | undefined;
  /** Why this node cannot compete for the consumer. */
  obstacle: string | undefined;
}

const RETRY_MS = 500;
/**
 * The number of failed attempts before a warning. A short wait is normal while the members start.
 */
const ATTEMPTS_BEFORE_WARNING = 10;
const CLOSING_MS = 5_000;

export class Consumers {
  readonly #parts: ConsumersParts;
  readonly #aborts = new Aborts();
  readonly #runners = new Set<Runner>();

  constructor(parts: ConsumersParts) {
    this.#parts = parts;
  }

  get isIdle(): boolean {
    return this.#runners.size === 0;
  }

  /** @throws OracleError TSO_INVALID_ARGUMENT */
  start(name: string, handler: ConsumerHandler, options: ConsumeOptions): Consumer {
    const { machine, timers } = this.#parts;
    checkName(name);
    checkArguments(handler, options);
    machine.checkFeedDeclared();
    if (this.#findOpen(name) !== undefined) {
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `this node already runs consumer ${name} of machine ${machine.name}: give each consumer its own name`,
      );
    }
    const closing = new AbortController();
    const runner: Runner = {
      name,
      handler,
      options: { ...options },
      runAsCaller: captureContext(),
      closing,
      head: this.#findHead(),
      obstacle: undefined,
    };
    const stop = (): void => {
      closing.abort(new OracleError("TSO_CLOSED", `consumer ${name} was closed`));
    };
    if (options.signal?.aborted) stop();
    const forgetSignal = options.signal && this.#aborts.on(options.signal, stop);
    const finished = new AbortController();
    this.#runners.add(runner);
    void runDetached(() => this.#keepRunning(runner)).finally(() => {
      this.#runners.delete(runner);
      forgetSignal?.();
      finished.abort();
    });
    return {
      close: () => {
        stop();
        return timers.wait(CLOSING_MS, finished.signal);
      },
    };
  }

  /**
   * Deletes a consumer's cursor. Taking its lease proves that no node runs the consumer, which
   * would otherwise begin again.
   */
  async remove(name: string): Promise<boolean> {
    const { machine, oracle, reads, call, deadlineMs } = this.#parts;
    checkName(name);
    const isStored = () => listConsumers(machine.state.tables).has(name);
    if (!(await reads.until(isStored, () => true, { deadlineMs, signal: undefined }))) return false;
    try {
      const remove = () => call({ type: "remove", name });
      await oracle.withLease(this.#toHolder(name), { ifHeld: "fail" }, remove);
      return true;
    } catch (cause) {
      if (!(cause instanceof OracleError) || cause.code !== "TSO_LEASE_HELD") throw cause;
      const detail = `a node still runs consumer ${name} of machine ${machine.name}: stop it on every node before you remove it`;
      throw new OracleError("TSO_LEASE_HELD", detail, { cause });
    }
  }

  /**
   * Records where consumers with `from: "now"` begin. Call it when the replay has ended, before any
   * call is sent.
   */
  onCaughtUp(): void {
    for (const runner of this.#runners) runner.head = this.#findHead();
  }

  stop(reason: OracleError): void {
    for (const { closing } of this.#runners) closing.abort(reason);
  }

  /** Lists the stored consumers, and those that this node is about to create. */
  status(): readonly ConsumerStatus[] {
    const { machine, clock } = this.#parts;
    // A replayed cursor would look as if it were far behind.
    if (machine.replay.isReplaying) return [];
    const stored = listConsumers(machine.state.tables);
    const names = new Set([...stored.keys(), ...[...this.#runners].map(({ name }) => name)]);
    return [...names].map((name) => {
      const { cursor, error = this.#findOpen(name)?.obstacle } = stored.get(name) ?? {};
      return measureConsumer(name, { cursor, error }, machine.state, clock());
    });
  }

  async #keepRunning(runner: Runner): Promise<void> {
    const { machine, timers, logger } = this.#parts;
    const { name: consumer, closing } = runner;
    let attempts = 0;
    while (!closing.signal.aborted) {
      try {
        await this.#runOnce(runner);
      } catch (error) {
        if (closing.signal.aborted) return;
        const obstacle = error instanceof OracleError ? error.detail : messageOf(error);
        attempts = obstacle === runner.obstacle ? attempts + 1 : 1;
        if (attempts === ATTEMPTS_BEFORE_WARNING) {
          logger.warn(
            { event: "consumer-waiting", machine: machine.name, consumer },
            `consumer ${consumer} of machine ${machine.name} waits: ${obstacle}`,
          );
        }
        runner.obstacle = obstacle;
      }
      await timers.wait(RETRY_MS, closing.signal);
    }
  }

  async #runOnce(runner: Runner): Promise<void> {
    const { machine, oracle, reads, call, deadlineMs } = this.#parts;
    const { name, closing } = runner;
    const { signal } = closing;
    const prepare = () => this.#prepare(runner);
    const initial = await reads.until(prepare, () => true, { deadlineMs, signal });
    runner.obstacle = undefined;
    await oracle.withLease(this.#toHolder(name), { ifHeld: "wait", signal }, async (lease) => {
      const acquired = (await call({ type: "claim", name, initial })) as StoredConsumer;
      const fields = { event: "consumer-started", machine: machine.name, consumer: name };
      this.#parts.logger.info(fields, `this node runs consumer ${name} of machine ${machine.name}`);
      await new Delivery(this.#parts, runner, lease, acquired).run();
    });
  }

  /**
   * Returns the cursor with which the consumer begins if it is new.
   * @throws OracleError TSO_NOT_ACTIVE while it must not begin
   */
  #prepare({ name, options: { from, alongside }, head }: Runner): string | undefined {
    const { machine, members } = this.#parts;
    const { seed } = machine.openFeed();
    const lacking = members.withoutBuiltIns(machine.state);
    if (lacking.length > 0) {
      const detail = `node ${lacking.join(", ")} must first be started with a release of tsoracle that has consumers`;
      throw new OracleError("TSO_NOT_ACTIVE", detail);
    }
    const stored = listConsumers(machine.state.tables);
    const isForeign = (each: string) => !this.#findOpen(each) && !alongside?.includes(each);
    const foreign = stored.has(name) ? [] : [...stored.keys()].filter(isForeign);
    if (foreign.length > 0) {
      throw new OracleError(
        "TSO_NOT_ACTIVE",
        `it is new, and this node does not run ${foreign.join(", ")}, so it may have been renamed, and would repeat or skip changes. If so, restore the name, under which the cursor is stored. If not, pass alongside: ${JSON.stringify(foreign)}`,
      );
    }
    const start = formatCursor({ position: 0, hash: seed });
    if (from === "now") return head ?? start;
    return from === "start" ? start : from;
  }

  #findHead(): string | undefined {
    const rows = this.#parts.machine.state.tables.get(FEED_TABLE);
    return rows && formatCursor(findHead(rows));
  }

  #findOpen(name: string): Runner | undefined {
    return [...this.#runners].find((each) => each.name === name && !each.closing.signal.aborted);
  }

  #toHolder(name: string): string {
    return `#consumer/${this.#parts.machine.name}/${name}`;
  }
}
