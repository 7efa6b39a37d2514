/**
 * The releases that simulated processes run. The first processes of a node may run an old one: it
 * reads entries of format 1 only, and would stop at any other. The next one then runs a release
 * that lacks up to three of the newest formats. What a node knows of the others comes with their
 * messages, and is judged by the code of real nodes.
 */
import type { NodeId } from "../../base/ids.ts";
import { silentLogger } from "../../base/logger.ts";
import { MemberChannels } from "../../paxos/node/member-channels.ts";
import { FORMATS, type PeerIdentity } from "../../paxos/transport/transport.ts";
import type { ProcessName, SimulatedProcess } from "../cluster/process.ts";

type Claim = Pick<PeerIdentity, "node" | "storageId" | "boot" | "channels" | "formats">;

export class Releases {
  readonly #oldBoots: readonly number[];

  /** @param oldBoots how many processes of each node run the old release, before the others */
  constructor(oldBoots: readonly number[]) {
    this.#oldBoots = oldBoots;
  }

  isOld({ index, boot }: ProcessName): boolean {
    return boot <= (this.#oldBoots[index] ?? 0);
  }

  formatsOf(process: ProcessName): readonly number[] {
    if (this.isOld(process)) return [1];
    const oldBoots = this.#oldBoots[process.index] ?? 0;
    if (oldBoots === 0 || process.boot > oldBoots + 1) return FORMATS;
    return FORMATS.slice(0, -1 - (process.index % 3));
  }

  /** As `ReplicatedLog.membersWithoutFormat`, for the log of `process`. */
  membersWithoutFormat(process: SimulatedProcess, format: number): readonly NodeId[] {
    const members = new MemberChannels(this.#claimOf(process), silentLogger);
    for (const other of process.heard.values()) members.noteClaim(this.#claimOf(other));
    return members.membersWithoutFormat(format, process.turn.replica.state.configuration.members);
  }

  #claimOf(process: ProcessName): Claim {
    const { node, storageId, boot } = process;
    const formats = this.isOld(process) ? undefined : this.formatsOf(process);
    return { node, storageId, boot, channels: [], formats };
  }
}
