/**
 * A real Prometheus reads the metrics of a cluster and of a single server, and answers each query
 * of the dashboard and of the alerts.
 */

import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { CHOSEN } from "../../../../scripts/generators/monitoring/dashboard.ts";
import { LOG_ONLY, STORE_ONLY } from "../../../../scripts/generators/monitoring/panels/panel.ts";
import { ROWS } from "../../../../scripts/generators/monitoring/panels.ts";
import { narrow } from "../../../../scripts/generators/monitoring/promql.ts";
import { OracleClient } from "../../../../src/client/index.ts";
import { CallLoad } from "../../../support/processes/call-load.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";
import { logLines, Processes, type Running } from "../../../support/processes/server-process.ts";
import { promtool } from "../../../support/promtool.ts";
import { isMissing } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";
import { Prometheus } from "./prometheus.ts";

const RULES = fileURLToPath(new URL("../../../../deploy/prometheus/rules.yml", import.meta.url));
const METRICS = ["--metrics-listen", "127.0.0.1:0"];
const env = { TSORACLE_NO_METRICS: "false" };

const toEnd: (() => Promise<unknown>)[] = [];
afterAll(async () => {
  for (const end of toEnd.toReversed()) await end();
});

test.skipIf(isMissing("prometheus", "promtool"))(
  "every panel has data, and every rule works",
  async () => {
    const cluster = await OracleCluster.start({ args: METRICS, env: () => env });
    const processes = new Processes();
    toEnd.push(
      () => cluster.end(),
      () => processes.end(),
    );
    const single = await processes.serve(processes.directory(), METRICS, { env });
    await cluster.waitForCatchUp();
    for (const endpoints of [cluster.endpoints, [single.address]]) {
      const client = OracleClient.connect(endpoints);
      const load = new CallLoad(client, 2);
      toEnd.push(
        () => client.close(),
        () => load.end(),
      );
    }

    const addresses = await Promise.all(NODES.map((node) => metricsOf(cluster.process(node))));
    const lone = await metricsOf(single);
    for (const address of [...addresses, lone]) {
      const response = await fetch(`http://${address}/metrics`);
      expect(promtool(["check", "metrics"], await response.text())).toBe("");
    }

    const targets = { cluster: addresses, single: [lone] };
    const prometheus = new Prometheus({ targets, ruleFiles: [RULES] });
    toEnd.push(() => prometheus.end());
    let empty: readonly string[] = [];
    const hasAll = async (): Promise<true | undefined> => {
      const found = await Promise.all([
        ...queriesFor("cluster").map((query) => isEmpty(prometheus, query)),
        ...queriesFor("single").map((query) => isEmpty(prometheus, query)),
      ]);
      empty = found.flatMap((query) => query ?? []);
      return empty.length === 0 || undefined;
    };
    await until("every query has data", hasAll, 500).catch((cause) => {
      throw new Error(`without data:\n${empty.join("\n")}`, { cause });
    });

    const evaluated = await until("every rule was evaluated", async () => {
      const rules = await prometheus.rules();
      return rules.some(({ health }) => health === "unknown") ? undefined : rules;
    });
    expect(evaluated.length).toBeGreaterThan(10);
    expect(evaluated.filter(({ health }) => health !== "ok")).toEqual([]);
    expect(evaluated.filter(({ state }) => state === "firing")).toEqual([]);
  },
);

/** As Grafana asks them, without those that may have no data. */
function queriesFor(job: "cluster" | "single"): readonly string[] {
  return ROWS.flatMap(({ panels }) => panels)
    .filter(({ without }) => without !== STORE_ONLY && (job === "cluster" || without !== LOG_ONLY))
    .flatMap(({ queries }) => queries)
    .filter(({ emptyWhen }) => emptyWhen === undefined)
    .map(({ query }) =>
      narrow(query, CHOSEN)
        .replaceAll("$job", job)
        .replaceAll(/\$cluster|\$namespace/g, "")
        .replaceAll("$instance", ".*")
        .replaceAll("$__rate_interval", "10s"),
    );
}

async function isEmpty(prometheus: Prometheus, query: string): Promise<string | undefined> {
  const samples = await prometheus.query(query);
  return samples.some(({ value: [, value] }) => value !== "NaN") ? undefined : query;
}

/** Where a server says that its metrics are. */
function metricsOf(server: Running): Promise<string> {
  return server.until("it served its metrics", () => {
    const line = logLines(server.stderr).find(({ event }) => event === "metrics");
    return line === undefined ? undefined : String(line["address"]);
  });
}
