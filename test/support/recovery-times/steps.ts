/** The faults and loads from which conditions are composed. */
import { HEALTHY_LINK, type Link } from "../paxos/shared-links.ts";
import { COMMAND_EVERY_MS, KIB, MIB, type TimedCluster } from "./timed-cluster.ts";

export type Step = (cluster: TimedCluster) => void | Promise<void>;

/** Selects among the voters. The leader is the node that led before the first step. */
type Group = (ids: readonly number[]) => readonly number[];

export const ALL: Group = (ids) => ids;
export const LEADER: Group = (ids) => ids.slice(0, 1);
export const FIRST_TWO: Group = (ids) => ids.slice(0, 2);
export const SECOND: Group = (ids) => ids.slice(1, 2);
export const TWO_FOLLOWERS: Group = (ids) => ids.slice(1, 3);
export const LAST: Group = (ids) => ids.slice(-1);
export const LAST_THREE: Group = (ids) => ids.slice(-3);

export function kill(group: Group): Step {
  return async (cluster) => {
    await Promise.all(group(cluster.ids).map((id) => cluster.kill(id)));
  };
}

/** Sends SIGTERM without waiting for the nodes to exit, so that a figure includes their shutdown. */
export function stop(group: Group): Step {
  return (cluster) => {
    for (const id of group(cluster.ids)) {
      cluster.stop(id).catch((error: unknown) => cluster.failures.push(error));
    }
  };
}

export function start(group: Group): Step {
  return async (cluster) => {
    for (const id of group(cluster.ids)) await cluster.start(id);
  };
}

export function delayWrites(group: Group, ms: number): Step {
  return (cluster) => {
    for (const id of group(cluster.ids)) cluster.writeMs.set(id, ms);
  };
}

export function changeLinks(group: Group, changes: Partial<Link>): Step {
  return (cluster) => {
    for (const id of group(cluster.ids)) cluster.links.change(id, changes);
  };
}

export function heal(group: Group): Step {
  return changeLinks(group, HEALTHY_LINK);
}

/** Cuts only the links between the two groups. */
export function cut(group: Group, others: Group): Step {
  return (cluster) => changeLinks(group, { cutFrom: others(cluster.ids) })(cluster);
}

export function silence(group: Group): Step {
  return changeLinks(group, { canSend: false, canReceive: false });
}

/** Limits the bandwidth of the links, and ends their other faults. */
export function throttle(group: Group, kibPerSecond: number): Step {
  return changeLinks(group, { ...HEALTHY_LINK, bytesPerSecond: kibPerSecond * KIB });
}

/** Raises round trips to 1.4 s gradually, so that no heartbeat seems lost. */
export function slowDown(group: Group): Step {
  return async (cluster) => {
    for (let delayMs = 100; delayMs <= 700; delayMs += 100) {
      await changeLinks(group, { delayMs })(cluster);
      await cluster.drive(750);
    }
  };
}

/** Switches between two states in the background, until the run ends. */
export function alternate(first: Step, firstMs: number, second: Step, secondMs: number): Step {
  return async (cluster) => {
    await first(cluster);
    void cluster.wait(firstMs).then(() => alternate(second, secondMs, first, firstMs)(cluster));
  };
}

export function flap(group: Group): Step {
  return alternate(heal(group), 2_000, silence(group), 1_500);
}

/** Lets time pass under the ordinary load. */
export function work(ms: number): Step {
  return async (cluster) => {
    await cluster.drive(ms);
  };
}

/** Proposes about 4 MiB, without waiting for the outcomes. */
export function sendBurst(cluster: TimedCluster): void {
  for (let sent = 0; sent < 16; sent++) void cluster.propose(250 * KIB);
}

/** Keeps nodes stopped while the others apply `mib` MiB of commands. */
export function miss(group: Group, mib: number): Step {
  return async (cluster) => {
    await kill(group)(cluster);
    for (let sent = 0; sent < mib; sent++) {
      if (!(await cluster.propose(MIB))) throw new Error("a healthy majority refused a command");
      await cluster.drive(COMMAND_EVERY_MS);
    }
    await start(group)(cluster);
  };
}
