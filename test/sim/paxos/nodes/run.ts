/** Runs one case on a `NodeWorld`. */
import assert from "node:assert/strict";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { unreachable } from "../../../../src/lib/base/invariant.ts";
import { createPrng, type Prng } from "../../../../src/lib/base/prng.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { FaultyDisk, type PowerCut } from "../../../../src/testing/faulty-disk.ts";
import { addressOf, NodeWorld } from "../../../support/paxos/node-world.ts";
import { Caller } from "./caller.ts";
import { type Case, ELECTION_TIMEOUT_MS, type Step } from "./cases.ts";
import { History } from "./history.ts";
import { type Faults, Probe, type Surroundings } from "./probe.ts";

/** One computer, whose node is restarted whenever it stops. */
interface Place extends Faults {
  readonly id: NodeId;
  /** The caller of the latest process, which also calls it after it has stopped. */
  caller?: Caller;
  downUntilMs: number;
}

type Injection = Pick<Step, "fault" | "target"> & { readonly lastsMs: number };

const RECOVERY_MS = 30_000;

/** @returns the branches that the case reached */
export async function runCase(drawn: Case): Promise<readonly string[]> {
  const run = new Run(drawn);
  try {
    await run.run();
    return [...run.history.reached, ...run.world.lines.map(({ event }) => String(event))];
  } finally {
    run.world.timers.freeze();
  }
}

class Run implements Surroundings {
  readonly world: NodeWorld;
  readonly history: History;
  readonly prng: Prng;
  readonly diskMs: number;
  readonly #case: Case;
  readonly #places: Place[];
  /** The requests to demote or remove a member that were not refused. */
  readonly #departures = new Set<{ readonly id: NodeId }>();
  #pendingCalls = 0;

  constructor(drawn: Case) {
    this.#case = drawn;
    this.world = new NodeWorld(drawn.nodes, drawn.linkMs);
    this.history = new History(drawn.nodes);
    this.prng = createPrng(drawn.seed);
    this.diskMs = drawn.diskMs;
    this.#places = this.world.ids.map(createPlace);
  }

  readonly wait = (ms: number): Promise<void> =>
    new Promise((resolve) => void this.world.timers.after(ms, resolve));

  async run(): Promise<void> {
    await this.#converge();
    await this.#serve(50);
    for (const step of this.#case.steps) {
      await this.#inject(step);
      await this.#serve(step.nextMs);
    }
    const effect = this.#case.lastWrite;
    const fault = { type: "operation", operation: "write", after: 0, effect } as const;
    await this.#inject({ fault, target: "leader", lastsMs: 0 });
    await this.#serve(20);
    // S3. A node without a readable snapshot applies nothing until it receives one or restarts, so
    // the power cut comes first.
    for (const place of this.#places) {
      place.operations = [];
      this.#crash(place, 0);
    }
    await this.#converge();
    await this.#until("every call is answered", () => this.#pendingCalls === 0);
  }

  get #leader(): Place | undefined {
    return this.#places.find(({ caller }) => caller?.epoch === this.history.newestEpoch);
  }

  #drawPlace(): Place | undefined {
    return this.#places[this.prng.below(this.#places.length)];
  }

  async #serve(ms: number): Promise<void> {
    const { world, prng } = this;
    const endsAt = world.timers.now() + ms;
    while (world.timers.now() < endsAt) {
      for (const place of this.#places) {
        if (place.caller?.epoch !== undefined || prng.chance(0.3)) this.#call(place);
      }
      if (prng.chance(0.2)) this.#track(this.#writeThenRead());
      await this.#pass(prng.next() * prng.pick([3, 30]));
    }
    this.#checkNodes();
  }

  #call({ caller }: Place): void {
    if (caller === undefined) return;
    for (let left = this.prng.pick([1, 2, 4]); left > 0; left--) this.#track(caller.callAtRandom());
  }

  /** Reads on every node while the followers lack only the latest decision. */
  async #writeThenRead(): Promise<void> {
    if ((await this.#leader?.caller?.propose()) === undefined) return;
    await Promise.all(this.#places.map(({ caller }) => caller?.read()));
  }

  #track(call: Promise<unknown>): void {
    this.#pendingCalls += 1;
    void call.catch(this.history.report).then(() => this.#pendingCalls--);
  }

  async #pass(ms: number): Promise<void> {
    const { world } = this;
    for (const place of this.#places) {
      const isDue = !world.isRunning(place.id) && world.timers.now() >= place.downUntilMs;
      if (isDue) await this.#start(place);
    }
    await this.wait(ms);
    this.history.throwIfViolated();
  }

  async #until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
    const endsAt = this.world.timers.now() + RECOVERY_MS;
    while (!(await isDone())) {
      assert(this.world.timers.now() < endsAt, `in the end, ${what}`);
      await this.#pass(20);
    }
    this.history.throwIfViolated();
  }

  /** Waits until each remaining founder has passed a barrier, and so has every applied command. */
  async #converge(): Promise<void> {
    for (const place of this.#places.slice(0, this.#case.nodes)) {
      if (this.#mayHaveLeft(place.id)) continue; // M4. Only members receive entries.
      await this.#until(`node ${place.id} passes a barrier`, () => place.caller?.read() ?? false);
    }
    this.#checkNodes();
  }

  #mayHaveLeft(id: NodeId): boolean {
    return [...this.#departures].some((each) => each.id === id);
  }

  #checkNodes(): void {
    for (const { caller } of this.#places) caller?.checkState();
    const members = this.#leader?.caller?.node.status().members;
    for (const id of this.world.ids) {
      const isVoter = members?.some((each) => each.id === id && each.role === "voter") ?? true;
      assert(isVoter || this.#mayHaveLeft(id), "a refused change of members has no effect");
    }
  }

  async #inject({ fault, target, lastsMs }: Injection): Promise<void> {
    const { world } = this;
    const places = this.#places;
    const leader = this.#leader?.caller?.node;
    const chosen = target === "leader" ? this.#leader : places[target % places.length];
    const place = chosen ?? this.#drawPlace();
    if (place === undefined) return;
    // The fault finds some calls in flight, and some that no turn has seen.
    this.#call(place);
    await this.wait(0);
    this.#call(place);
    switch (fault.type) {
      case "operation":
        place.operations.push({ ...fault, lastsMs });
        // These operations mostly occur when a node starts or catches up.
        if (/^(read|restore)/.test(fault.operation)) this.#crash(place, lastsMs);
        return;
      case "isolate":
        return this.#isolate(place, lastsMs);
      case "delay input":
        place.deafUntilMs = world.timers.now() + lastsMs;
        return;
      case "crash":
        return this.#crash(place, lastsMs);
      case "crash all":
        for (const each of places) this.#crash(each, this.prng.below(lastsMs));
        return;
      case "close":
        await place.caller?.node.close().catch(() => undefined); // a fault may cut the power first
        return this.#crash(place, lastsMs);
      case "close after": {
        const target = places.indexOf(place);
        await this.#inject({ fault: { type: fault.earlier }, target, lastsMs: lastsMs + 50 });
        await this.#serve(lastsMs);
        return this.#inject({ fault: { type: "close" }, target, lastsMs: 0 });
      }
      case "suspend":
        return world.timers.sleep(lastsMs);
      case "empty disk":
        return this.#startOnEmptyDisk(place, lastsMs);
      case "transfer":
        return (
          leader &&
          this.#track(leader.transferLeadership(target === "leader" ? {} : { to: place.id }))
        );
      case "join":
        if (places.length === this.#case.nodes) places.push(createPlace(places.length + 1));
        return;
      case "promote":
      case "demote":
      case "remove":
        return this.#track(this.#changeMembers(fault.type, place.id));
      default:
        return unreachable(fault);
    }
  }

  #isolate({ id }: Place, ms: number): void {
    const { network, timers } = this.world;
    for (const other of this.#places) {
      network.hold(addressOf(id), addressOf(other.id), true);
      timers.after(ms, () => network.hold(addressOf(id), addressOf(other.id), false));
    }
  }

  async #changeMembers(type: "promote" | "demote" | "remove", id: NodeId): Promise<void> {
    const node = this.#leader?.caller?.node;
    if (node === undefined) return;
    const learner = node.status().members.find(({ role }) => role === "learner");
    const change = { type, id: type === "promote" ? (learner?.id ?? id) : id };
    if (type !== "promote") this.#departures.add(change);
    this.history.fewestVoters = this.#case.nodes - this.#departures.size;
    const outcome = await node.changeMembers(change);
    this.history.reached.add(`members: ${outcome.type}`);
    if (outcome.type === "not-changed") this.#departures.delete(change);
    if (outcome.type !== "changed") return;
    const role = outcome.configuration.members.find((each) => each.id === change.id)?.role;
    assert.equal(role, { promote: "voter", demote: "learner", remove: undefined }[type]);
  }

  /** Starts a founder without its volume, which is mounted again after `ms`. */
  async #startOnEmptyDisk(place: Place, ms: number): Promise<void> {
    const { world } = this;
    const { id } = place;
    if (this.#case.nodes === 1 || id > this.#case.nodes) return;
    this.#crash(place, 0);
    const own = world.disk(id);
    const empty = new FaultyDisk();
    world.setDisk(id, empty);
    const { node, storage } = await world.start(id);
    world.expectFailure(node).catch((error: unknown) => {
      // I1. The members refuse a founder that has another disk.
      const isRefused = error instanceof OracleError && error.code === "TSO_INVALID_OPTION";
      if (!isRefused && world.disk(id) === empty) this.history.report(error);
    });
    await this.#serve(ms);
    assert(storage.founding.type !== "formed", "an empty disk does not take a member's place");
    world.crash(id);
    world.setDisk(id, own);
  }

  #crash(place: Place, downMs: number): void {
    if (!this.world.isRunning(place.id)) return;
    this.world.crash(place.id, this.prng.pick<PowerCut>(["drops", "keeps"]));
    place.downUntilMs = this.world.timers.now() + downMs;
  }

  async #start(place: Place): Promise<void> {
    const { world, history } = this;
    const { nodes, core } = this.#case;
    const { id } = place;
    const address = addressOf(id);
    const disk = world.disk(id);
    const joins = id > nodes;
    const identity = joins ? { join: true } : { node: id };
    const storage = await openWal({ directory: "/data", disk, segmentBytes: 4_096, ...identity });
    const isPowered = (): boolean => world.disk(id) === disk;
    const crash = (): void => {
      if (isPowered()) this.#crash(place, 0);
    };
    const probe = new Probe(this, place, crash);
    const options = {
      core,
      electionTimeoutMs: ELECTION_TIMEOUT_MS,
      machine: probe,
      storage: probe.wrapStorage(storage),
      transport: probe.wrapTransport(world.network.transport(address), storage),
    };
    const { node } = await (joins
      ? world.join(id, { ...options, join: { through: world.ids.map(addressOf), address } })
      : world.start(id, options));
    place.caller = new Caller(this, node, probe);
    place.caller.watchLeadership().catch(history.report);
    world.expectFailure(node).catch((error: unknown) => {
      if (!isPowered()) return;
      if (!probe.explains(error)) history.report(error);
      // The process lingers, so that anything that it still does is noticed.
      world.timers.after(30, crash);
    });
  }
}

function createPlace(id: number): Place {
  return { id: id as NodeId, operations: [], deafUntilMs: 0, downUntilMs: 0 };
}
