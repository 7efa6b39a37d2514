import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Processes, type Running } from "../../../support/processes/server-process.ts";

export interface PrometheusOptions {
  /** Addresses to read metrics from, by job. */
  readonly targets: Readonly<Record<string, readonly string[]>>;
  /** Paths. */
  readonly ruleFiles: readonly string[];
}

interface Sample {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [time: number, value: string];
}

export interface Rule {
  readonly name: string;
  readonly health: "ok" | "err" | "unknown";
  readonly lastError?: string;
  readonly state: "inactive" | "pending" | "firing";
}

export class Prometheus {
  readonly #processes = new Processes();
  readonly #running: Running;

  /** It reads the metrics and evaluates the rules every second. */
  constructor({ targets, ruleFiles }: PrometheusOptions) {
    const folder = this.#processes.directory();
    const configuration = join(folder, "prometheus.yml");
    // JSON is YAML
    writeFileSync(
      configuration,
      JSON.stringify({
        global: { scrape_interval: "1s", scrape_timeout: "1s", evaluation_interval: "1s" },
        rule_files: ruleFiles,
        scrape_configs: Object.entries(targets).map(([job, addresses]) => ({
          job_name: job,
          static_configs: [{ targets: addresses }],
        })),
      }),
    );
    this.#running = this.#processes.start(
      [
        `--config.file=${configuration}`,
        `--storage.tsdb.path=${join(folder, "data")}`,
        "--web.listen-address=127.0.0.1:0",
        "--log.format=json",
      ],
      { program: "prometheus" },
    );
  }

  async query(expression: string): Promise<readonly Sample[]> {
    const { result } = await this.#ask<{ readonly result: readonly Sample[] }>(
      `query?query=${encodeURIComponent(expression)}`,
    );
    return result;
  }

  async rules(): Promise<readonly Rule[]> {
    const { groups } = await this.#ask<{ readonly groups: { readonly rules: Rule[] }[] }>("rules");
    return groups.flatMap(({ rules }) => rules);
  }

  end(): Promise<void> {
    return this.#processes.end();
  }

  async #ask<Data>(path: string): Promise<Data> {
    const response = await fetch(`http://${await this.#listening()}/api/v1/${path}`);
    const { status, data, error }: { status: string; data: Data; error?: string } = JSON.parse(
      await response.text(),
    );
    if (status !== "success") throw new Error(`${decodeURIComponent(path)}: ${error}`);
    return data;
  }

  /** Until it answers; its log says where. */
  #listening(): Promise<string> {
    return this.#running.until("Prometheus was ready", () => {
      const { stderr } = this.#running;
      if (!stderr.includes("ready to receive")) return undefined;
      return /"address":"([^"]*)".*"msg":"Listening on"/.exec(stderr)?.[1];
    });
  }
}
