/** A rolling deploy of an `embedMachines` application, in which old and new processes overlap. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { LOG_SCHEMA } from "../../support/postgres/log-schema.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import type { PodSettings } from "../../support/processes/programs/embedded-pod.ts";
import { isMissing } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

const PROGRAM = fileURLToPath(
  new URL("../../support/processes/programs/embedded-pod.ts", import.meta.url),
);
const CALLERS = 4;
/** This exceeds the calls in flight, so some of the answered calls began after the step. */
const ANSWERS_PER_STEP = 3 * CALLERS;

test.skipIf(isMissing("postgres"))(
  "rolling deploys with the same IDs and with random IDs fail no call",
  { timeout: 300_000 },
  async () => {
    const place = await createPlace();
    const started: Pod[] = [];
    const running = new Set<Pod>();
    const waitForAnswers = () => Promise.all([...running].map((pod) => pod.waitForAnswers()));
    async function add(node: number): Promise<void> {
      const pod = new Pod({ ...place, node, init: started.length === 0, callers: CALLERS });
      started.push(pod);
      running.add(pod);
      await pod.waitForAnswers();
      await waitForAnswers();
    }
    async function remove(pod: Pod): Promise<void> {
      running.delete(pod);
      await pod.terminate();
      await waitForAnswers();
    }

    for (const node of [1, 2]) await add(node);
    // Each deploy replaces every process, and therefore also the leader.
    for (const chooseId of [(old: Pod) => old.node, () => randomInt(2 ** 47)]) {
      for (const old of [...running].reverse()) {
        await add(chooseId(old));
        await remove(old);
      }
    }
    // A process without callers stays, and publishes the last invoices.
    started.push(new Pod({ ...place, node: 1, init: false, callers: 0 }));
    for (const pod of [...running].reverse()) await remove(pod);

    const answers = started.flatMap((pod) => pod.answers);
    answers.sort((one, other) => parseNumber(one) - parseNumber(other));
    expect(answers.map(parseNumber)).toEqual([...answers.keys()]);
    const readPublished = () => [
      ...new Set(readFileSync(place.publishedFile, "utf8").match(/.+/g)),
    ];
    await expect.poll(readPublished, { timeout: 60_000 }).toEqual(answers);
  },
);

class Pod {
  readonly node: number;
  /** The lines `NUMBER ORDER` that the callers have received. */
  readonly answers: string[] = [];
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;
  #errors = "";

  constructor(settings: PodSettings) {
    this.node = settings.node;
    this.#child = spawn(process.execPath, ["--import", "tsx", PROGRAM, JSON.stringify(settings)]);
    this.#closed = once(this.#child, "close");
    onTestFinished(() => this.#stop("SIGKILL"));
    createInterface(this.#child.stdout).on("line", (line) => this.answers.push(line));
    this.#child.stderr.on("data", (text) => {
      this.#errors += text;
    });
  }

  async waitForAnswers(): Promise<void> {
    const last = this.answers.length + ANSWERS_PER_STEP - 1;
    await until(`node ${this.node} has more answers`, () => {
      expect(this.#child.exitCode, this.#describe()).toBeNull();
      return this.answers[last];
    });
  }

  async terminate(): Promise<void> {
    await this.#stop("SIGTERM");
    expect(this.#child.exitCode, this.#describe()).toBe(0);
  }

  async #stop(signal: NodeJS.Signals): Promise<void> {
    this.#child.kill(signal);
    await this.#closed;
  }

  #describe(): string {
    return `node ${this.node} wrote:\n${this.#errors}`;
  }
}

/** Creates the log and the publisher's file, which all processes share. */
async function createPlace(): Promise<Pick<PodSettings, "url" | "publishedFile">> {
  const server = await PostgresServer.start();
  onTestFinished(() => server.close());
  await server.sql(LOG_SCHEMA);
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-deploy-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const publishedFile = join(directory, "published");
  writeFileSync(publishedFile, "");
  return { url: server.url, publishedFile };
}

function parseNumber(line: string): number {
  return Number.parseInt(line, 10);
}
