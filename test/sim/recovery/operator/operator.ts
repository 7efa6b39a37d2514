/** Carries out the steps of a procedure with the real commands. */
import assert from "node:assert/strict";
import type { ServePaxosFlags } from "../../../../src/cli/serve/options.ts";
import { unreachable } from "../../../../src/lib/base/invariant.ts";
import { exportBytes } from "../../../../src/oracle/portable.ts";
import { FoundingPermit } from "../../../../src/paxos/storage/founding-permit.ts";
import { withStoppedWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { backUpState } from "../../../../src/recovery/backup.ts";
import { importState } from "../../../../src/recovery/import.ts";
import type { GrantedSince } from "../../../../src/recovery/plan.ts";
import { recover } from "../../../../src/recovery/quorum-loss/recover.ts";
import { silentReporter } from "../../../../src/recovery/reporter.ts";
import { readStoppedState } from "../../../../src/recovery/state/stopped-node.ts";
import { StateCopies } from "../../../../src/server/listing/state-copies.ts";
import { captureState } from "../../../../src/server/rpc/node-service.ts";
import { extendTimers } from "../../../../src/testing/failover/idle-timers.ts";
import { endpointOf, peerAddress } from "../../../../src/testing/failover/node.ts";
import { isRefusal, type Machines } from "./machines.ts";
import { FOUNDERS, type Settings, type Step } from "./procedures.ts";

const RESTORED = "/restored";
/** How long the operator keeps trying to change the voters. */
const PATIENCE_MS = 5_000;

export class Operator {
  readonly #machines: Machines;
  readonly #listRecords: () => GrantedSince;
  readonly #backup: Uint8Array[] = [];
  /** The number of wipes of each machine. A new path stands for a directory that was moved aside. */
  readonly #wipes = new Map<number, number>();

  constructor(machines: Machines, listRecords: () => GrantedSince) {
    this.#machines = machines;
    this.#listRecords = listRecords;
  }

  /** Returns false if a command is refused, or a service exits during its start. */
  async perform(step: Step): Promise<boolean> {
    const { verb, on } = step;
    if (verb === "set voters") return this.#setVoters(on);
    if (verb === "isolate") {
      this.#machines.isolate(on);
      return true;
    }
    if (verb === "reconnect") {
      this.#machines.reconnect();
      return true;
    }
    try {
      const results = await Promise.all(on.map((id) => this.#performOn(id, verb, step)));
      return !results.includes(false);
    } catch (error) {
      if (isRefusal(error)) return false;
      throw error;
    }
  }

  /** Does what `tsoracle init --cluster` does for the first founder. */
  initialise(): Promise<void> {
    return new FoundingPermit(this.#machines.diskOf(1), this.#pathOf(1)).give();
  }

  async takeBackup(): Promise<void> {
    const { serving } = this.#machines.node(await this.#machines.serves());
    const copies = new StateCopies(extendTimers(this.#machines.timers), () =>
      captureState(serving),
    );
    await backUpState(
      async (request) => {
        const answer = await copies.read(request);
        assert(answer.ok, "the leader copies its state");
        return { type: "answer", value: answer.value };
      },
      async (chunks) => {
        for await (const chunk of chunks) this.#backup.push(chunk);
        return Buffer.concat(this.#backup).length;
      },
    );
  }

  async #performOn(
    id: number,
    verb: Exclude<Step["verb"], "set voters" | "isolate" | "reconnect">,
    settings: Settings,
  ): Promise<unknown> {
    const machines = this.#machines;
    switch (verb) {
      case "stop":
        return machines.stop(id);
      case "wipe":
        return this.#wipe(id);
      case "start":
        return machines.start(id, this.#configure(id, settings));
      case "serve file":
        return machines.start(id, { stateDir: RESTORED });
      case "move":
        return machines.runOnce(id, { ...this.#configure(id, settings), moveFrom: RESTORED });
      case "import":
        return this.#import(id, this.#backup, this.#listRecords());
      case "export and import":
        return this.#import(id, await this.#export(id));
      case "recover":
        return this.#recover(id);
      default:
        return unreachable(verb);
    }
  }

  #configure(id: number, settings: Settings): Partial<ServePaxosFlags> {
    const { form = "usual", join = FOUNDERS, path } = settings;
    const dataDir = this.#pathOf(id, path);
    const listFounders = (ids: readonly number[]) => ({
      nodeId: id,
      peers: ids.map((each) => `${each}=${peerAddress(each)}`).join(),
      tsoPeers: ids.map((each) => `${each}=${endpointOf(each)}`).join(),
    });
    if (form === "alone") return { dataDir, ...listFounders([id]) };
    const addresses =
      form === "usual" && FOUNDERS.includes(id)
        ? listFounders(FOUNDERS)
        : { listen: endpointOf(id), peerListen: peerAddress(id) };
    return {
      dataDir,
      ...addresses,
      ...(join.length > 0 && { join: join.map(peerAddress).join() }),
    };
  }

  #pathOf(id: number, path?: Settings["path"]): string {
    if (path === "wrong") return "/wrong";
    return `/data-${path === "old" ? 0 : (this.#wipes.get(id) ?? 0)}`;
  }

  async #wipe(id: number): Promise<void> {
    this.#wipes.set(id, (this.#wipes.get(id) ?? 0) + 1);
    const service = this.#machines.services.get(id);
    if (service === undefined) return;
    await this.#machines.start(id, { ...service, dataDir: this.#pathOf(id) });
  }

  async #export(id: number): Promise<readonly Uint8Array[]> {
    const { disk, nowMs } = this.#simulate(id);
    const { tables } = await withStoppedWal({ directory: this.#pathOf(id), disk }, (log) =>
      readStoppedState(log, { withUndecided: true }),
    );
    return [...exportBytes(tables, nowMs)];
  }

  async #import(id: number, chunks: readonly Uint8Array[], since?: GrantedSince): Promise<void> {
    await importState(
      { directory: RESTORED, simulated: this.#simulate(id) },
      {
        name: "the file",
        path: undefined,
        read: async (onChunk) => onChunk(Buffer.concat(chunks)),
      },
      since,
    );
  }

  async #recover(id: number): Promise<void> {
    await recover({
      dataDir: this.#pathOf(id),
      since: this.#listRecords(),
      onDisk: async () => undefined,
      reporter: silentReporter,
      readTls: async () => undefined,
      oldMachinesAreOff: false,
      simulated: {
        ...this.#simulate(id),
        whoListens: async (address) => this.#machines.findListener(id, address),
      },
    });
  }

  #simulate(id: number) {
    return { disk: this.#machines.diskOf(id), nowMs: this.#machines.date.getTime() };
  }

  /** Like `admin replace`, this changes nothing until every new node is a member. */
  async #setVoters(on: readonly number[]): Promise<boolean> {
    const machines = this.#machines;
    const endsAt = machines.now + PATIENCE_MS;
    while (machines.now < endsAt) {
      await machines.pass(100);
      const nodes = on.map((id) => machines.logOf(id)?.status());
      const leader = machines.findLeader(nodes[0]?.clusterId)?.log;
      const members = leader?.hosts() ?? [];
      const wanted = members.filter((each) =>
        nodes.some((node) => node?.storageId === each.storageId),
      );
      if (leader === undefined || wanted.length < on.length) continue;
      const leaving = members.find((each) => each.isVoter && !wanted.includes(each));
      const learner = wanted.find(({ isVoter }) => !isVoter);
      if (leaving?.id === leader.node) {
        await leader.transferLeadership();
      } else if (leaving !== undefined) {
        await leader.changeMembers({ type: "remove", id: leaving.id });
      } else if (learner !== undefined) {
        await leader.changeMembers({ type: "promote", id: learner.id });
      } else {
        return true;
      }
    }
    return false;
  }
}
