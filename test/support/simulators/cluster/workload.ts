/**
 * The clients of `simulateCluster`. They write, append to and read lists under a few keys, mostly
 * through the leader, and time out when a response takes too long. They record every request and
 * its result, and `operations` returns that history for the linearizability checker.
 */
import type { Prng } from "../../../../src/lib/base/prng.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import type { Answered, Settled } from "../../../../src/paxos/turn/actions.ts";
import type { Cluster } from "../../../../src/testing/cluster/cluster.ts";
import { drawBetween } from "../../../../src/testing/cluster/network.ts";
import type { RequestWatcher } from "../../../../src/testing/cluster/observed.ts";
import type { SimulatedProcess } from "../../../../src/testing/cluster/process.ts";
import type { WorkloadSettings } from "../../../../src/testing/cluster/settings.ts";
import type { ClusterUsers } from "../../../../src/testing/cluster/users.ts";
import type { KeyOperation } from "../checkers/linearizability.ts";
import { encodeCommand, ListMachine } from "./machine.ts";

type RequestKind = "write" | "append" | "read" | "confirm";

interface Request {
  readonly id: RequestNumber;
  readonly kind: RequestKind;
  readonly key: number;
  readonly value: number;
  readonly client: number;
  readonly process: SimulatedProcess;
  /** A logical time, which every request and response of any client increments. */
  readonly invokedAt: number;
  returnedAt: number | undefined;
  /** `unknown`: the request may have taken effect, or may still do so. */
  state: "open" | "ok" | "not-applied" | "unknown";
  /** The list that a read returned. */
  result: readonly number[] | undefined;
}

/** The number of keys in use at a time. */
const KEYS = 6;
/** The clients switch to new keys after this many requests, to keep each key's history short. */
const REQUESTS_PER_KEY_SET = 90;

interface Client {
  /**
   * For a probe, the node that it calls unless the last rejection included a `hint`. A probe is
   * done after its first decided proposal. Other clients call the leader, or sometimes a random
   * node.
   */
  readonly home: number | undefined;
  /** The node that a probe calls next. */
  hint: number | undefined;
  done: boolean;
  /** Whether it is sending requests now. Some of them may complete immediately. */
  isSending: boolean;
  /** The number of the client's pending requests. */
  open: number;
  /** Whether its last burst of requests failed entirely, in which case it waits longer. */
  failed: boolean;
  /** The number of bursts sent, which prevents an old timeout from cancelling a later burst. */
  round: number;
}

export class Workload implements ClusterUsers {
  readonly #history: Request[] = [];
  readonly counts = { ok: 0, notApplied: 0, unknown: 0, readsFailed: 0 };
  readonly #cluster: Cluster;
  readonly #settings: WorkloadSettings;
  readonly #watcher: RequestWatcher;
  readonly #prng: Prng;
  readonly #clients: Client[] = [];
  readonly #open = new Map<RequestNumber, Request>();
  #requests = 0;
  /** The earliest time for the next announced pause. */
  #nextPauseAt = 0;
  /** The logical clock of the history. See `Request.invokedAt`. */
  #moment = 0;
  #stopped = false;
  #probePatienceUs = 0;

  constructor(cluster: Cluster, watcher: RequestWatcher, prng: Prng) {
    this.#cluster = cluster;
    this.#settings = cluster.settings.workload;
    this.#watcher = watcher;
    this.#prng = prng;
  }

  machine(): ListMachine {
    return new ListMachine();
  }

  started(): void {}

  resumed(): void {}

  led(): void {}

  start(): void {
    for (let client = 0; client < this.#settings.clients; client++) this.#addClient(undefined);
  }

  stop(): void {
    this.#stopped = true;
  }

  probe(nodes: readonly number[], patienceUs: number): void {
    this.#probePatienceUs = Math.max(patienceUs, this.#settings.patienceUs);
    for (const home of nodes) this.#addClient(home);
  }

  get probing(): boolean {
    return this.#clients.some((client) => isProbe(client) && !client.done);
  }

  get openRequests(): number {
    return this.#open.size;
  }

  /**
   * The history of all clients in the order of their requests, without requests that certainly had
   * no effect.
   */
  operations(): KeyOperation[] {
    const operations: KeyOperation[] = [];
    for (const { kind, key, value, state, result, invokedAt, returnedAt } of this.#history) {
      if (kind === "confirm" || state === "not-applied" || (kind === "read" && state !== "ok")) {
        continue;
      }
      const times = { key: `k${key}`, invokedAt, returnedAt };
      operations.push(
        kind === "read"
          ? { ...times, type: kind, result: result?.map(String) }
          : { ...times, type: kind, value: String(value) },
      );
    }
    return operations;
  }

  /** Adds a read of every key on this process to the history, once the run has ended. */
  readAll(process: SimulatedProcess): void {
    for (const key of listMachineOf(process).keys) {
      const invokedAt = this.#nextMoment();
      const result = listMachineOf(process).read(key);
      const id = 0 as RequestNumber;
      this.#history.push({
        id,
        kind: "read",
        key,
        value: 0,
        client: -1,
        process,
        invokedAt,
        returnedAt: this.#nextMoment(),
        state: "ok",
        result,
      });
    }
  }

  agree([first, ...others]: readonly SimulatedProcess[]): boolean {
    if (first === undefined) return false;
    const { hash, applied } = listMachineOf(first);
    return others
      .map(listMachineOf)
      .every((machine) => machine.hash === hash && machine.applied === applied);
  }

  #sendRequests(index: number): void {
    const client = this.#clients[index];
    if (client === undefined || client.done || client.open > 0) return;
    if (this.#stopped && !isProbe(client)) return;
    client.round += 1;
    client.failed = true;
    client.isSending = true;
    const process = this.#target(client);
    if (process !== undefined) {
      this.#cluster.count("client", process.index);
      if (!isProbe(client)) this.#announcePause(process);
      const count = isProbe(client) ? 1 : 1 + this.#prng.below(this.#settings.burst);
      for (let request = 0; request < count; request++) this.#sendRequest(index, client, process);
      this.#cluster.scheduleTurn(process);
    }
    client.isSending = false;
    if (client.open > 0) {
      const { now } = this.#cluster;
      const { round } = client;
      const patienceUs = isProbe(client) ? this.#probePatienceUs : this.#settings.patienceUs;
      this.#cluster.at(now + patienceUs, {
        type: "call",
        run: () => this.#onTimeout(index, round),
      });
    } else if (!client.done) {
      this.#scheduleRequests(index);
    }
  }

  /** Abandons a client's pending requests. */
  #onTimeout(index: number, round: number): void {
    const client = this.#clients[index];
    if (client === undefined || client.round !== round || client.open === 0) return;
    for (const request of this.#open.values()) {
      if (request.client !== index) continue;
      const { process, id } = request;
      if (isWrite(request) && process.alive) {
        process.put({ type: "abandon", id });
        this.#cluster.scheduleTurn(process);
      }
      // `scheduleTurn` may have run the turn and thereby completed the request.
      if (request.state === "open") this.#end(request, "unknown");
    }
  }

  settled(_: SimulatedProcess, settled: readonly Settled[]): void {
    for (const { id, outcome } of settled) {
      const request = this.#open.get(id);
      if (request === undefined) continue;
      if (outcome.type === "not-applied") {
        const client = this.#clients[request.client];
        // A node that knows of no leader may be partitioned from it, so a probe tries another.
        if (client !== undefined) {
          client.hint = outcome.leader === undefined ? this.#anyNode() : outcome.leader - 1;
        }
        this.#end(request, "not-applied");
      } else {
        this.#end(request, outcome.type === "applied" ? "ok" : "unknown");
      }
    }
  }

  answered(process: SimulatedProcess, answered: readonly Answered[]): void {
    for (const { id, ok } of answered) {
      const request = this.#open.get(id);
      if (request === undefined) continue;
      if (ok && request.kind === "read") request.result = listMachineOf(process).read(request.key);
      this.#end(request, ok ? "ok" : "not-applied");
    }
  }

  /** Completes the requests at this process with an unknown outcome. */
  stopped(process: SimulatedProcess): void {
    for (const request of [...this.#open.values()]) {
      if (request.process === process) this.#end(request, "unknown");
    }
  }

  /** @param home the home node if the client is a probe */
  #addClient(home: number | undefined): void {
    this.#clients.push({
      home,
      hint: undefined,
      done: false,
      isSending: false,
      open: 0,
      failed: false,
      round: 0,
    });
    this.#scheduleRequests(this.#clients.length - 1);
  }

  #scheduleRequests(index: number): void {
    const { thinkUs, retryUs } = this.#settings;
    const waits = drawBetween(this.#prng, this.#clients[index]?.failed ? retryUs : thinkUs);
    this.#cluster.at(this.#cluster.now + waits, {
      type: "call",
      run: () => this.#sendRequests(index),
    });
  }

  #target(client: Client): SimulatedProcess | undefined {
    const { leader } = this.#cluster;
    if (client.home !== undefined) {
      const asked = client.hint ?? client.home;
      client.hint = undefined;
      return this.#cluster.processAt(asked) ?? this.#cluster.processAt(this.#anyNode());
    }
    return leader === undefined || this.#prng.chance(this.#settings.anywhere)
      ? this.#cluster.processAt(this.#anyNode())
      : leader;
  }

  #anyNode(): number {
    return this.#prng.below(this.#cluster.nodes.length);
  }

  #sendRequest(index: number, client: Client, process: SimulatedProcess): void {
    const kind = isProbe(client) ? "write" : this.#drawKind(process);
    this.#requests += 1;
    const id = this.#requests as RequestNumber;
    const firstKey = Math.floor(this.#requests / REQUESTS_PER_KEY_SET) * KEYS;
    const request: Request = {
      id,
      kind,
      key: firstKey + this.#prng.below(KEYS),
      value: this.#requests,
      client: index,
      process,
      invokedAt: this.#nextMoment(),
      returnedAt: undefined,
      state: "open",
      result: undefined,
    };
    client.open += 1;
    this.#open.set(id, request);
    if (kind !== "confirm") this.#history.push(request);
    if (isWrite(request)) this.#propose(request);
    else this.#read(request);
  }

  /** E7. A third of the pauses expire before they are ended. */
  #announcePause(process: SimulatedProcess): void {
    const { pauseUs } = this.#settings;
    const { now } = this.#cluster;
    const epoch = process.leadingEpoch;
    if (pauseUs === undefined || epoch === undefined || now < this.#nextPauseAt) return;
    this.#nextPauseAt = now + drawBetween(this.#prng, [pauseUs >> 1, 3 * pauseUs]);
    this.pause(process, pauseUs, this.#prng.below(Math.ceil(1.5 * pauseUs)));
  }

  pause(process: SimulatedProcess, announcedUs: number, takesUs: number): void {
    const epoch = process.leadingEpoch;
    if (epoch === undefined) return;
    this.#requests += 1;
    const id = this.#requests as RequestNumber;
    const ms = announcedUs / 1_000;
    this.#watcher.asked(process, id, "confirm");
    process.put({ type: "pause", id, epoch, ms });
    const endsAt = this.#cluster.now + takesUs;
    this.#cluster.at(endsAt, { type: "input", process, input: { type: "resume", id, ms } });
  }

  #drawKind(process: SimulatedProcess): RequestKind {
    const { reads, appends, confirms } = this.#settings;
    if (process.leadingEpoch !== undefined && this.#prng.chance(confirms)) return "confirm";
    if (this.#prng.chance(reads)) return "read";
    return this.#prng.chance(appends) ? "append" : "write";
  }

  #propose(request: Request): void {
    const { process, id, kind, key, value } = request;
    const padding = this.#prng.below(this.#settings.paddingBytes + 1);
    const payload = encodeCommand({
      type: kind === "append" ? "append" : "write",
      key,
      value,
      padding,
    });
    this.#watcher.proposed(process, id, payload);
    const epoch = this.#prng.chance(this.#settings.fenced) ? process.leadingEpoch : undefined;
    process.put({ type: "propose", id, payload, epoch });
  }

  #read({ process, id, kind }: Request): void {
    // `#drawKind` draws a confirmation only for a leader
    const epoch = kind === "confirm" ? process.leadingEpoch : undefined;
    const type = epoch === undefined ? "read" : "confirm";
    this.#watcher.asked(process, id, type);
    process.put(epoch === undefined ? { type: "read", id } : { type: "confirm", id, epoch });
  }

  #end(request: Request, state: "ok" | "not-applied" | "unknown"): void {
    this.#open.delete(request.id);
    request.state = state;
    if (state === "ok") request.returnedAt = this.#nextMoment();
    this.#countEnd(request, state);
    const client = this.#clients[request.client];
    if (client === undefined) return;
    client.open -= 1;
    if (state === "ok") client.failed = false;
    if (isProbe(client) && state === "ok") client.done = true;
    if (client.open === 0 && !client.done && !client.isSending) {
      this.#scheduleRequests(request.client);
    }
  }

  #countEnd(request: Request, state: "ok" | "not-applied" | "unknown"): void {
    if (state === "ok") this.counts.ok += 1;
    else if (!isWrite(request)) this.counts.readsFailed += 1;
    else if (state === "unknown") this.counts.unknown += 1;
    else this.counts.notApplied += 1;
  }

  #nextMoment(): number {
    this.#moment += 1;
    return this.#moment;
  }
}

function listMachineOf({ machine }: SimulatedProcess): ListMachine {
  if (machine instanceof ListMachine) return machine;
  throw new TypeError("a process of this workload must run a ListMachine");
}

function isProbe({ home }: Client): boolean {
  return home !== undefined;
}

function isWrite({ kind }: Request): boolean {
  return kind === "write" || kind === "append";
}
