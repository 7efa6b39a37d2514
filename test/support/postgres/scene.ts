/** The databases, relays, servers and clients of one test. The servers run in the test's process. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test as base, expect } from "vitest";
import {
  type PostgresStoreOptions,
  postgresStore,
} from "../../../src/backends/stores/postgres/index.ts";
import { OracleClient } from "../../../src/client/index.ts";
import type { ConsensusDriver, ServedLeadership } from "../../../src/oracle/driver.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import { OracleServer } from "../../../src/server/index.ts";
import { reservePort } from "../processes/ports.ts";
import { Processes } from "../processes/server-process.ts";
import { until } from "../until.ts";

const KEY = "invoices";
/** A timeout that only a hang should reach, in ms. */
const PATIENCE_MS = 60_000;
/** How long a call must stay unanswered to count as refused, in ms. */
const REFUSAL_MS = 500;

export const test = base.extend<{ scene: Scene }>({
  // biome-ignore lint/correctness/noEmptyPattern: vitest reads a fixture's dependencies from it
  scene: async ({}, use) => {
    const scene = new Scene();
    await use(scene);
    await scene.close();
  },
});

interface Closable {
  close(): unknown;
}

export class Scene {
  readonly #opened: Closable[] = [];
  readonly #schemas = new Set<string | undefined>();

  /** Closes the resource at the end of the test, before those that were added earlier. */
  async add<T extends Closable>(opening: T | Promise<T>): Promise<T> {
    const opened = await opening;
    this.#opened.push(opened);
    return opened;
  }

  /** Returns the option `create` for the next server, which is set for the first one of a schema. */
  takePermission(schema: string | undefined): boolean {
    const isFirst = !this.#schemas.has(schema);
    this.#schemas.add(schema);
    return isFirst;
  }

  /** Starts a server, and returns when it serves, follows a leader or cannot use its store. */
  async serve(url: string, options: Partial<PostgresStoreOptions> = {}): Promise<Oracle> {
    const advertise = `127.0.0.1:${await reservePort()}`;
    const create = this.takePermission(options.schema);
    const driver = storeDriver(
      postgresStore({ url, advertise, create, leaseSeconds: 1, ...options }),
    );
    const oracle = await this.add(Oracle.start(driver, advertise));
    await until("the server has read the store", () => oracle.hasSettled || undefined);
    return oracle;
  }

  /** Starts a server, and expects it to grant nothing because of a rollback. */
  async expectBlocked(url: string, options: Partial<PostgresStoreOptions> = {}): Promise<Oracle> {
    const oracle = await this.serve(url, options);
    await oracle.expectBlocked();
    return oracle;
  }

  /** Runs `tsoracle recover`, with the next number of the sequence if one is given. */
  async recover(url: string, { next, schema }: { next?: number; schema?: string }): Promise<void> {
    const processes = new Processes();
    await this.add({ close: () => processes.end() });
    const list = join(processes.directory(), "sequences.tsv");
    writeFileSync(list, `${KEY}\t${next}\n`);
    const { code, stderr } = await processes.run([
      ...["recover", "--postgres-url", url, "--postgres-schema", schema ?? "tsoracle"],
      ...(next === undefined
        ? ["--nothing-is-missing"]
        : ["--sequences", list, "--values", "next"]),
    ]);
    expect(code, stderr).toBe(0);
  }

  async close(): Promise<void> {
    for (const opened of this.#opened.splice(0).reverse()) await opened.close();
  }
}

/** A server, and a client that knows its address. */
export class Oracle {
  readonly address: string;
  readonly client: OracleClient;
  /** The latest leadership that the driver has reported. */
  leadership: ServedLeadership = { role: "unknown" };
  readonly #driver: ConsensusDriver;
  #server: OracleServer | undefined;
  /** The error that has stopped the server. */
  #failure: unknown;

  private constructor(driver: ConsensusDriver, address: string) {
    this.#driver = driver;
    this.address = address;
    this.client = OracleClient.connect(address, { deadlineMs: PATIENCE_MS });
    const subscribe = driver.leadership.bind(driver);
    driver.leadership = (options) => this.#record(subscribe(options));
  }

  static async start(driver: ConsensusDriver, listen: string): Promise<Oracle> {
    const oracle = new Oracle(driver, listen);
    oracle.#server = await OracleServer.start({ driver, listen });
    oracle.#server.done.catch((error: unknown) => {
      oracle.#failure = error;
    });
    return oracle;
  }

  get isServing(): boolean {
    return this.#server?.state.type === "serving";
  }

  /** Why the server cannot use its store, if it cannot. */
  get problem(): string | undefined {
    return "detail" in this.leadership ? this.leadership.detail : undefined;
  }

  get hasSettled(): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    return this.isServing || this.leadership.role === "follower" || this.problem !== undefined;
  }

  /** Takes numbers of the sequence, one call at a time. */
  async take(count = 1): Promise<number[]> {
    const numbers: number[] = [];
    while (numbers.length < count) numbers.push(Number((await this.client.getSeq(KEY)).start));
    return numbers;
  }

  async expectBlocked(): Promise<void> {
    await until(
      "the server serves or is blocked",
      () => this.isServing || this.problem?.includes("tsoracle recover") || undefined,
    );
    await this.expectNoGrants();
    expect(this.problem).toContain("tsoracle recover");
  }

  async expectNoGrants(): Promise<void> {
    const limits = { deadlineMs: REFUSAL_MS };
    const calls = [this.client.getSeq(KEY, 1, limits), this.client.getTs(limits)];
    const granted = (await Promise.allSettled(calls)).filter((call) => call.status === "fulfilled");
    expect(granted).toEqual([]);
  }

  /** Expects the server to grant nothing, and to stop because it has detected a rollback. */
  async expectStopped(): Promise<void> {
    await this.expectNoGrants();
    expect(await until("the server stops", () => this.#failure)).toMatchObject({
      code: "TSO_STORAGE",
      message: expect.stringContaining("tsoracle recover"),
    });
  }

  async close(): Promise<void> {
    await this.client.close();
    await this.#server?.close({ graceMs: 0 });
    await this.#driver.close();
  }

  async *#record(events: AsyncIterable<ServedLeadership>): AsyncIterable<ServedLeadership> {
    for await (const event of events) {
      this.leadership = event;
      yield event;
    }
  }
}
