/**
 * Two servers under load, which reach PostgreSQL through a relay and PgBouncer. Servers are killed
 * and paused, messages are lost and delayed, and the database crashes. The full size:
 *
 *     npm run build && ROUNDS=60 npx vitest run test/process/backends/stores/postgres/chaos.test.ts
 */
import { setTimeout as delay } from "node:timers/promises";
import { describe } from "vitest";
import { PgBouncer } from "../../../../support/postgres/pgbouncer.ts";
import { PostgresServer } from "../../../../support/postgres/postgres-server.ts";
import { type Fault, Relay } from "../../../../support/postgres/relay.ts";
import type { ClusterRun } from "../../../../support/processes/cluster-run.ts";
import { reservePorts } from "../../../../support/processes/ports.ts";
import { outage, prng, type Rounds, testChaos } from "../../../../support/stores/chaos.ts";
import { initialiseStore, StoreOracles } from "../../../../support/stores/store-oracles.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

class PostgresOracles extends StoreOracles {
  readonly postgres: PostgresServer;
  readonly relay: Relay;
  readonly #pooler: PgBouncer;

  constructor(ports: readonly number[], postgres: PostgresServer, pooler: PgBouncer, relay: Relay) {
    super(ports, ["postgres", "--postgres-url", relay.url, "--postgres-lease", "2s"]);
    this.postgres = postgres;
    this.#pooler = pooler;
    this.relay = relay;
  }

  override async end(): Promise<void> {
    await super.end();
    this.relay.close();
    await Promise.all([this.#pooler.close(), this.postgres.close()]);
  }
}

async function start(): Promise<PostgresOracles> {
  const postgres = await PostgresServer.start();
  await initialiseStore(["--postgres-url", postgres.url]);
  const pooler = await PgBouncer.start(postgres);
  return new PostgresOracles(await reservePorts(2), postgres, pooler, await Relay.to(pooler));
}

const rounds: Rounds<PostgresOracles> = {
  "answers are lost": (run) => disturbWrites(run, 20, () => ({ type: "lose-answer" })),
  "answers never arrive": (run) => disturbWrites(run, 2, () => ({ type: "withhold-answer" })),
  "requests arrive after later copies": (run) =>
    disturbWrites(run, 2, () => ({ type: "delay", until: delay(1_100 + prng.below(1_500)) })),
  "the database crashes": async (run) => {
    await run.strike(() => run.cluster.postgres.crash());
    await run.cluster.postgres.start();
  },
  "the database is unreachable": async (run) => {
    await run.strike(() => run.cluster.relay.partition());
    await outage();
    run.cluster.relay.reconnect();
  },
};

/** Disturbs some of the next writes, and returns when the database has executed `count` of them. */
async function disturbWrites(
  run: ClusterRun<PostgresOracles>,
  count: number,
  fault: () => Fault,
): Promise<void> {
  const { relay } = run.cluster;
  const executed = relay.executed + count;
  let left = count;
  await run.strike(async () => {
    relay.faultOf = (request) =>
      /\b(update|execute)\b/.test(request) && prng.chance(0.3) && left-- > 0 ? fault() : undefined;
    await until(`${count} disturbed writes are executed`, () => {
      run.cluster.checkNodes();
      return relay.executed >= executed || undefined;
    });
  });
}

describe.skipIf(isMissing("postgres", "pgbouncer"))("servers on PostgreSQL", () => {
  testChaos(start, rounds);
});
