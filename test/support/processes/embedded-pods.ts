/**
 * Processes of `programs/embedded-pod.mjs` on one log, and the audit of their invoices. The checks of
 * Kafka use this file too, so it does not import vitest.
 */
import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { waitUntil } from "../invoice-service.ts";

export type PodLog =
  | { readonly type: "postgres"; readonly url: string }
  | {
      readonly type: "jetstream";
      readonly servers: readonly string[];
      readonly monitoring: readonly string[];
      readonly stream: string;
    }
  | {
      readonly type: "kafka";
      readonly brokers: readonly string[];
      readonly topic: string;
      readonly snapshots: string;
    };

/** The program's argument, as JSON. */
interface PodSettings {
  readonly log: PodLog;
  readonly publishedFile: string;
  readonly node: number;
  readonly init: boolean;
  readonly callers: number;
  readonly electionTimeoutMs?: number | undefined;
  /** The URL of the `dist` folder of a released build, to run instead of the present one. */
  readonly release?: string | undefined;
}

/** A line of the program's standard input. */
type PodRequest = "lead" | "stop-calling";

/** A line of the program's standard output, as JSON. */
type PodEvent =
  | { readonly type: "role"; readonly role: string }
  | { readonly type: "answer"; readonly order: string; readonly number: number }
  | { readonly type: "failure"; readonly order: string; readonly error: string }
  | { readonly type: "calls-ended" };

type PodOptions = Pick<PodSettings, "node" | "electionTimeoutMs" | "release">;

const PROGRAM = fileURLToPath(new URL("programs/embedded-pod.mjs", import.meta.url));
const CALLERS = 2;
/** This exceeds the calls in flight, so some of the answered calls began after the step. */
const ANSWERS_PER_STEP = 3 * CALLERS;

export class EmbeddedPods {
  readonly #log: PodLog;
  readonly #directory = mkdtempSync(join(tmpdir(), "tsoracle-pods-"));
  readonly #publishedFile = join(this.#directory, "published");
  readonly #started: Pod[] = [];
  readonly #running = new Set<Pod>();

  constructor(log: PodLog) {
    this.#log = log;
    writeFileSync(this.#publishedFile, "");
  }

  /** The pods that have not been told to stop, oldest first. */
  get running(): readonly Pod[] {
    return [...this.#running];
  }

  /** The error of each call that has failed so far. */
  get failures(): readonly string[] {
    return this.#started.flatMap((pod) => [...pod.failures.values()]);
  }

  /** What the processes have written to their standard error. */
  get output(): string {
    return this.#started.map((pod) => pod.output).join("");
  }

  /** Starts pods, and waits for answers on all that run. The very first pod must start alone. */
  async start(...pods: readonly PodOptions[]): Promise<void> {
    for (const options of pods) {
      const pod = new Pod({
        ...options,
        log: this.#log,
        publishedFile: this.#publishedFile,
        init: this.#started.length === 0,
        callers: CALLERS,
      });
      this.#started.push(pod);
      this.#running.add(pod);
    }
    await this.waitForAnswers();
  }

  /** Signals the pods together, and waits for their exits. After SIGTERM, each must exit with 0. */
  async stop(pods: readonly Pod[], signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<void> {
    for (const pod of pods) this.#running.delete(pod);
    await Promise.all(pods.map((pod) => pod.stop(signal)));
  }

  /** Waits until every running pod has answered calls that began after this one. */
  async waitForAnswers(): Promise<void> {
    await Promise.all(this.running.map((pod) => pod.waitForAnswers()));
  }

  /** Waits until one running pod leads and the others follow. Returns them with the leader first. */
  async findRoles(): Promise<readonly [Pod, ...Pod[]]> {
    const list = (role: string) => this.running.filter((pod) => pod.role === role);
    let roles: readonly [Pod, ...Pod[]] | undefined;
    await waitUntil("one leader", () => {
      const [leader] = list("leader");
      const followers = list("follower");
      if (leader && followers.length === this.#running.size - 1) roles = [leader, ...followers];
      return roles !== undefined;
    });
    assert(roles);
    return roles;
  }

  /**
   * Ends the calls. Then checks that the published numbers are dense and in order, that no order has
   * two, and that every answer is published.
   */
  async audit(): Promise<void> {
    await Promise.all(this.running.map((pod) => pod.stopCalling()));
    const answers = this.#started.flatMap((pod) => [...pod.answers]);
    const last = answers.reduce((highest, [, number]) => Math.max(highest, number), 0);
    await waitUntil(`the publication of invoice ${last}`, () =>
      this.#readPublished().some(({ number }) => number === last),
    );
    const published = this.#readPublished();
    assert.deepEqual(
      published.map(({ number }) => number),
      [...published.keys()],
    );
    const numbers = new Map(published.map(({ order, number }) => [order, number]));
    assert.equal(numbers.size, published.length, "each order has one number");
    for (const [order, number] of answers) assert.equal(numbers.get(order), number, order);
    // Only a failed call, or one in flight at a kill, can have taken a number without an answer.
    const unanswered = published.length - answers.length;
    const killed = this.#started.filter((pod) => pod.wasKilled).length;
    const limit = this.failures.length + killed * CALLERS;
    assert(unanswered <= limit, `${unanswered} invoices have no answer, but the limit is ${limit}`);
  }

  async close(): Promise<void> {
    await this.stop(this.#started, "SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Delivery is at least once, so a repeated line counts once. */
  #readPublished(): readonly { readonly number: number; readonly order: string }[] {
    const lines = new Set(readFileSync(this.#publishedFile, "utf8").match(/.+(?=\n)/g));
    return [...lines].map((line) => {
      const [number, order = ""] = line.split(" ");
      return { number: Number(number), order };
    });
  }
}

export class Pod {
  readonly options: PodOptions;
  /** The number of each order whose call has succeeded. */
  readonly answers = new Map<string, number>();
  /** The error of each order whose call has failed. */
  readonly failures = new Map<string, string>();
  role = "unknown";
  readonly #child: ChildProcessWithoutNullStreams;
  #errors = "";
  #isCalling = true;
  /** Whether the process has exited, and all of its output has been read. */
  #isClosed = false;

  constructor(settings: PodSettings) {
    const { node, electionTimeoutMs, release } = settings;
    this.options = { node, electionTimeoutMs, release };
    this.#child = spawn(process.execPath, [PROGRAM, JSON.stringify(settings)]);
    this.#child.on("close", () => {
      this.#isClosed = true;
    });
    createInterface(this.#child.stdout).on("line", (line) => this.#onEvent(JSON.parse(line)));
    this.#child.stderr.on("data", (text) => {
      this.#errors += text;
    });
  }

  get output(): string {
    return `node ${this.options.node} wrote:\n${this.#errors}`;
  }

  get wasKilled(): boolean {
    return this.#child.signalCode === "SIGKILL";
  }

  waitForAnswers(): Promise<void> {
    const wanted = this.answers.size + ANSWERS_PER_STEP;
    return this.#waitUntil("more answers", () => this.answers.size >= wanted);
  }

  /** Bids for the leadership. Another node may win instead. */
  bid(): void {
    this.#send("lead");
  }

  stopCalling(): Promise<void> {
    this.#send("stop-calling");
    return this.#waitUntil("the end of the calls", () => !this.#isCalling);
  }

  async stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.#child.kill(signal);
    await waitUntil(`the exit of node ${this.options.node}`, () => this.#isClosed);
    if (signal === "SIGTERM") assert.equal(this.#child.exitCode, 0, this.output);
  }

  #send(request: PodRequest): void {
    this.#child.stdin.write(`${request}\n`);
  }

  #onEvent(event: PodEvent): void {
    if (event.type === "role") this.role = event.role;
    if (event.type === "answer") this.answers.set(event.order, event.number);
    if (event.type === "failure") this.failures.set(event.order, event.error);
    if (event.type === "calls-ended") this.#isCalling = false;
  }

  #waitUntil(subject: string, isMet: () => boolean): Promise<void> {
    return waitUntil(`${subject} on node ${this.options.node}`, () => {
      assert(!this.#isClosed, `a process has exited, and ${this.output}`);
      return isMet();
    });
  }
}
