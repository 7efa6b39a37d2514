/**
 * Carries out an operator's steps with the real commands, and checks what callers receive:
 *
 * - Every number comes from an oracle that the operator has initialised, with the right kind of
 *   `init`, on the first machine, at a location without data. A refused `init` does not count.
 * - An oracle's numbers only rise, also across an import.
 * - A location from which numbers were granted refuses both the command and the option.
 */

import assert from "node:assert/strict";
import { initCluster } from "../../../../src/assembly/init-cluster.ts";
import { unreachable } from "../../../../src/lib/base/invariant.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { listIfExists } from "../../../../src/lib/disk/disk.ts";
import { initFileDirectory, readFileDirectory } from "../../../../src/oracle/drivers/file.ts";
import { exportBytes } from "../../../../src/oracle/portable.ts";
import { withStoppedWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { importState } from "../../../../src/recovery/import.ts";
import { readStoppedState } from "../../../../src/recovery/state/stopped-node.ts";
import { endpointOf, peerAddress } from "../../../../src/testing/failover/node.ts";
import { isCrash } from "../../../support/disk/crashes.ts";
import { type ProcessFaults, runProcess } from "../../../support/disk/process-faults.ts";
import { grantedSince } from "../../../support/granted-since.ts";
import type { Reached } from "../../../support/reached.ts";
import { isRefusal, Machines } from "./machines.ts";

export type Kind = "file" | "lone node" | "three nodes";
/** When the operator runs `tsoracle init`, unless the servers get the option `--init` instead. */
export type Way = "before the start" | "after the start" | "option";

/** Ends everything on a machine after this many disk operations. */
export interface Cut extends Pick<ProcessFaults, "end" | "seed"> {
  readonly operations: number;
}

type Ids = readonly number[];
type Target = "wrong path" | "empty directory" | "erased log" | "home";

export type Step =
  /** An option that is added stays in the configuration until a start refuses it. */
  | { type: "start"; on: Ids; addsOption: boolean; cut: Cut | undefined }
  | { type: "stop"; on: Ids }
  | { type: "init"; on: number; isWrongKind: boolean; cut: Cut | undefined }
  /** Restarts the machines on another location. An emptied one replaces the current one for ever. */
  | { type: "relocate"; on: Ids; to: Target }
  /** Moves the oracle that granted last to new locations, and retires all old ones. */
  | { type: "import"; faults: ProcessFaults };

interface Location {
  readonly path: string;
  /** The oracle that the operator has initialised or imported here, if any. */
  oracle?: Oracle;
  /** Whether it has stored a grant. */
  isUsed?: boolean;
}

interface Oracle {
  /** One above the highest number that a caller has received. */
  next: bigint;
  /** The locations of which it needs a majority. */
  voters: readonly (Location | undefined)[];
}

interface Machine {
  home: Location;
  wrong: Location;
  current: "home" | "wrong";
  hasOption: boolean;
}

interface Setup {
  readonly kind: Kind;
  readonly ids: Ids;
  /** Whether the nodes have `--join`. */
  readonly joins: boolean;
}

const ELECTION_TIMEOUT_MS = 400;
/** The pause after each step, which covers forming and an election. */
const SETTLE_MS = 1_500;
/** Covers a heartbeat and a flush. */
const REPLICATE_MS = 150;

export class Deployment {
  readonly #machines = new Machines();
  readonly #setup: Setup;
  readonly #reached: Reached;
  readonly #configured = new Map<number, Machine>();
  /** The locations of the nodes that have run, by storage ID. */
  readonly #storages = new Map<string | undefined, Location>();
  readonly #received = new Set<bigint>();
  #lastGrant: { readonly id: number; readonly at: Location; readonly oracle: Oracle } | undefined;
  /** Whether a location was changed or given the wrong kind of state. */
  #isMisplaced = false;
  #paths = 0;

  constructor(setup: Setup, reached: Reached) {
    this.#setup = setup;
    this.#reached = reached;
    this.#replaceLocations();
  }

  async perform(step: Step): Promise<void> {
    await this.#act(step);
    await this.#machines.pass(SETTLE_MS);
    const hasGranted = await this.#call();
    const first = this.#locate(1);
    if (!hasGranted && this.#received.size > 0 && this.#machines.services.has(1) && !first.isUsed) {
      this.#reached.note("a start without data grants nothing");
    }
  }

  /** Returns to the right locations. Unless they have an oracle, a first start follows. */
  async finish(way: Way): Promise<void> {
    const { ids } = this.#setup;
    const wasAway = ids.some((id) => this.#machine(id).current === "wrong");
    for (const id of ids) await this.#leave(id, "home");
    const homes = ids.map((id) => this.#locate(id));
    const kept = [...homes, ...this.#storages.values()].find(({ oracle }) => {
      const voters = oracle?.voters ?? [];
      return voters.filter((each) => each && homes.includes(each)).length > voters.length / 2;
    });
    if (kept !== undefined) {
      await this.#start(ids);
      await this.#expectService(kept.oracle);
      if (wasAway) this.#reached.note("the numbers continue at the right location");
      return;
    }
    if (this.#isMisplaced) this.#replaceLocations();
    else this.#reached.note("a first start is repeated");
    if (way === "before the start") await this.#init(1);
    await this.#start(ids, way === "option");
    if (way === "after the start") {
      await this.#machines.pass(REPLICATE_MS);
      await this.#init(1);
    }
    await this.#expectService(this.#locate(1).oracle);
  }

  end(): Promise<void> {
    return this.#machines.end();
  }

  async #act(step: Step): Promise<void> {
    switch (step.type) {
      case "start":
        return this.#start(step.on, step.addsOption, step.cut);
      case "stop":
        for (const id of step.on) this.#machines.stop(id);
        return;
      case "init":
        return this.#init(step.on, step.isWrongKind, step.cut);
      case "relocate":
        for (const id of step.on) await this.#relocate(id, step.to);
        return this.#start(step.on);
      case "import":
        return this.#import(step.faults);
      default:
        return unreachable(step);
    }
  }

  /** The cut affects the first machine, which starts last so that its peers are waiting. */
  async #start(ids: Ids, addsOption = false, cut?: Cut): Promise<void> {
    for (const id of ids.toReversed()) {
      this.#machine(id).hasOption ||= addsOption;
      if (cut !== undefined && id === ids[0]) await this.#startAndCut(id, cut);
      else await this.#startOne(id);
    }
  }

  async #startOne(id: number): Promise<void> {
    const machine = this.#machine(id);
    const hasStarted = await this.#machines.start(id, this.#configure(id));
    this.#noteStorage(id);
    if (!machine.hasOption) return;
    const { isUsed, path } = this.#locate(id);
    if (hasStarted) {
      assert(!isUsed, `machine ${id} accepts --init, although ${path} has been used`);
      return this.#noteInitialised(id);
    }
    machine.hasOption = false;
    await this.#startOne(id);
  }

  async #startAndCut(id: number, cut: Cut): Promise<void> {
    const machines = this.#machines;
    machines.stop(id);
    machines.services.set(id, this.#configure(id));
    machines.restart(id);
    if (this.#machine(id).hasOption) this.#noteInitialised(id);
    const wasCut = await this.#interrupt(id, cut, () => machines.pass(SETTLE_MS));
    if (wasCut && this.#received.size === 0 && this.#locate(id).oracle !== undefined) {
      this.#reached.note("a first start is interrupted");
    }
    machines.stop(id);
  }

  async #init(id: number, isWrongKind = false, cut?: Cut): Promise<void> {
    const { path: directory, isUsed } = this.#locate(id);
    const disk = this.#machines.diskOf(id);
    const isWaiting = this.#machines.logOf(id)?.status().role === "forming";
    const isForCluster = (this.#setup.kind === "file") === isWrongKind;
    const run = async (): Promise<void> => {
      try {
        await (isForCluster
          ? initCluster(directory, disk)
          : initFileDirectory({ directory, disk }));
        assert(!isUsed, `machine ${id} accepts init, although ${directory} has been used`);
        if (isWaiting) this.#reached.note("init next to a waiting node");
      } catch (error) {
        if (!isCrash(error)) {
          if (!isRefusal(error)) throw error;
          if (isUsed) this.#reached.note("init is refused next to data");
          return;
        }
      }
      if (!isWrongKind) return this.#noteInitialised(id);
      this.#isMisplaced = true;
      this.#reached.note("init of the wrong kind");
    };
    if (id !== 1 && !isUsed && !isWrongKind) this.#reached.note("init on the wrong node");
    await (cut === undefined ? run() : this.#interrupt(id, cut, run));
  }

  /** An interrupted initialisation counts too, because it may have taken effect. */
  #noteInitialised(id: number): void {
    const location = this.#locate(id);
    if (id === 1 && !location.isUsed) location.oracle ??= { next: 0n, voters: [] };
  }

  /** Returns whether the cut happened before `run` had finished. */
  async #interrupt(id: number, cut: Cut, run: () => Promise<void>): Promise<boolean> {
    const disk = this.#machines.diskOf(id);
    const { before } = disk;
    const { operations, end, seed } = cut;
    let seen = 0;
    disk.before = (operation) => {
      this.#noteStorage(id);
      if (seen++ !== operations) return before?.(operation);
      const after =
        end === "kill" ? disk.kill() : disk.powerCut(end === "drops" ? end : createPrng(seed));
      this.#machines.stop(id);
      this.#machines.swapDisk(id, after);
    };
    await run();
    this.#noteStorage(id);
    disk.before = before;
    return seen > operations;
  }

  /**
   * Nothing can protect an option that is carried to an empty location without any restart on the
   * data. So a routine restart comes first, and must make the operator remove it.
   */
  async #leave(id: number, current: Machine["current"]): Promise<void> {
    const machine = this.#machine(id);
    if (machine.hasOption && this.#locate(id).isUsed) {
      await this.#startOne(id);
      this.#reached.note("an option that was left on is refused");
    }
    this.#machines.stop(id);
    machine.hasOption = false;
    machine.current = current;
  }

  async #relocate(id: number, to: Target): Promise<void> {
    const machine = this.#machine(id);
    this.#isMisplaced = true;
    if (to === "home") return this.#leave(id, "home");
    if (to === "wrong path") return this.#leave(id, "wrong");
    await this.#leave(id, machine.current);
    const disk = this.#machines.diskOf(id);
    const old = this.#locate(id);
    if (old === this.#lastGrant?.at) this.#lastGrant = undefined;
    if (to === "erased log" && old.isUsed) {
      // A node keeps its top-level files, as if only the mounts below them were lost.
      const parts = this.#setup.kind === "file" ? [""] : ["/log", "/snapshots"];
      for (const directory of parts.map((part) => old.path + part)) {
        for (const name of await listIfExists(disk, directory)) {
          await disk.remove(`${directory}/${name}`);
        }
        await disk.syncDirectory(directory);
      }
      machine[machine.current] = { path: old.path };
    } else {
      machine[machine.current] = this.#createLocation();
      await disk.makeDirectory(this.#locate(id).path);
    }
  }

  /** The operator overlooks a failed import, and repeats it only once the start is refused. */
  async #import(faults: ProcessFaults): Promise<void> {
    if (this.#lastGrant === undefined) return;
    const { id, at, oracle } = this.#lastGrant;
    const { kind, ids } = this.#setup;
    const machines = this.#machines;
    for (const each of ids) machines.stop(each);
    const bytes = await this.#export(id, at.path);
    this.#replaceLocations();
    const home = this.#locate(1);
    home.oracle = oracle;
    const { path: directory } = kind === "file" ? home : this.#createLocation();
    const run = async (): Promise<void> => {
      await importState(
        { directory, simulated: { disk: machines.diskOf(1), nowMs: machines.date.getTime() } },
        { name: "the export", path: undefined, read: async (onChunk) => onChunk(bytes) },
        // Every node stopped before the export.
        grantedSince({ nothingIsMissing: true }),
      );
    };
    const start = (): Promise<boolean> => {
      const moving = { dataDir: home.path, moveFrom: directory, ...listFounders(1, [1]) };
      return machines.start(1, kind === "file" ? this.#configure(1) : moving);
    };
    machines.swapDisk(1, await runProcess(machines.diskOf(1), faults, run));
    if (!(await start())) {
      machines.stop(1);
      await run();
      assert(await start(), "the repeated import can be started");
      this.#reached.note("an import is interrupted and repeated");
    }
    await this.#start(ids);
    await this.#expectService(oracle);
  }

  async #export(id: number, directory: string): Promise<Uint8Array> {
    const place = { directory, disk: this.#machines.diskOf(id) };
    const { tables } =
      this.#setup.kind === "file"
        ? { tables: await readFileDirectory(place) }
        : await withStoppedWal(place, (log) => readStoppedState(log, { withUndecided: true }));
    return Buffer.concat([...exportBytes(tables, this.#machines.date.getTime())]);
  }

  async #expectService(oracle: Oracle | undefined): Promise<void> {
    await this.#machines.until("a number is granted", () => this.#call());
    assert(this.#lastGrant?.oracle === oracle, "the expected oracle serves");
  }

  /** Asks every serving machine for a number, and returns whether any has granted one. */
  async #call(): Promise<boolean> {
    const machines = this.#machines;
    let hasGranted = false;
    for (const id of this.#setup.ids) {
      this.#noteStorage(id);
      if (!machines.isRunning(id) || machines.node(id).serving.state.type !== "serving") continue;
      // A new client, because a running one would notice that the sequence went back.
      const client = machines.client({ deadlineMs: 200 }, [id]);
      const block = await client.getSeq("invoices").catch((error: unknown) => {
        if (!isRefusal(error)) throw error;
      });
      await client.close();
      if (block === undefined) continue;
      hasGranted = true;
      this.#checkGrant(id, block.start);
      await this.#noteUsed(id);
    }
    return hasGranted;
  }

  #checkGrant(id: number, number: bigint): void {
    const at = this.#locate(id);
    const members = this.#machines.logOf(id)?.hosts();
    const voters = members
      ?.filter(({ isVoter }) => isVoter)
      .map(({ storageId }) => this.#storages.get(storageId)) ?? [at];
    const oracle = voters[0]?.oracle;
    assert(oracle !== undefined, `${at.path} grants ${number}, but nobody has initialised it`);
    assert(number >= oracle.next, `${at.path} grants ${number} after ${oracle.next - 1n}`);
    oracle.next = number + 1n;
    oracle.voters = voters;
    if (this.#received.has(number)) this.#reached.note("a second initialisation repeats a number");
    if (members?.some(({ isVoter }) => !isVoter)) this.#reached.note("an empty node joins");
    this.#received.add(number);
    this.#lastGrant = { id, at, oracle };
  }

  async #noteUsed(leader: number): Promise<void> {
    const machines = this.#machines;
    const granted = machines.logOf(leader)?.status();
    this.#locate(leader).isUsed = true;
    await machines.pass(REPLICATE_MS);
    for (const id of this.#setup.ids) {
      const own = machines.logOf(id)?.status();
      if (own === undefined || own.clusterId !== granted?.clusterId) continue;
      const isLevel = (own.decidedThrough ?? 0) >= (granted?.decidedThrough ?? 0);
      if (isLevel) this.#locate(id).isUsed = true;
    }
    await machines.pass(REPLICATE_MS);
  }

  #noteStorage(id: number): void {
    const log = this.#machines.logOf(id);
    if (log !== undefined) this.#storages.set(log.status().storageId, this.#locate(id));
  }

  #configure(id: number) {
    const { kind, ids, joins } = this.#setup;
    const { path } = this.#locate(id);
    const init = this.#machine(id).hasOption;
    if (kind === "file") return { stateDir: path, init };
    return {
      dataDir: path,
      init,
      electionTimeout: ELECTION_TIMEOUT_MS,
      ...listFounders(id, ids),
      ...(joins && { join: [1, 2, 3].map(peerAddress).join() }),
    };
  }

  #replaceLocations(): void {
    for (const id of this.#setup.ids) {
      const home = this.#createLocation();
      const wrong = this.#createLocation();
      this.#configured.set(id, { home, wrong, current: "home", hasOption: false });
    }
  }

  #createLocation(): Location {
    this.#paths += 1;
    return { path: `/data-${this.#paths}` };
  }

  #locate(id: number): Location {
    const machine = this.#machine(id);
    return machine[machine.current];
  }

  #machine(id: number): Machine {
    const machine = this.#configured.get(id);
    assert(machine !== undefined, `machine ${id} is a part of the deployment`);
    return machine;
  }
}

function listFounders(id: number, ids: Ids) {
  return {
    nodeId: id,
    peers: ids.map((each) => `${each}=${peerAddress(each)}`).join(),
    tsoPeers: ids.map((each) => `${each}=${endpointOf(each)}`).join(),
  };
}
