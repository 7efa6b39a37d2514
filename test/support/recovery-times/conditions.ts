/** The rows of `test/sim/paxos/recovery-times.txt`. */
import { CATCH_UP, type Figure, LOST, MEDIAN, NO_SERVICE, STAYS_SLOW } from "./figures.ts";
import {
  ALL,
  alternate,
  changeLinks,
  cut,
  delayWrites,
  FIRST_TWO,
  flap,
  heal,
  kill,
  LAST,
  LAST_THREE,
  LEADER,
  miss,
  SECOND,
  type Step,
  sendBurst,
  silence,
  slowDown,
  start,
  stop,
  TWO_FOLLOWERS,
  throttle,
  work,
} from "./steps.ts";
import type { ClusterShape } from "./timed-cluster.ts";

export interface Condition extends ClusterShape {
  readonly name: string;
  /** What happens to a healthy cluster. A fault persists while the figure is measured. */
  readonly steps: readonly Step[];
  readonly figure: Figure;
  /** Replaces `LIMIT_MS`, to save CPU time where the cluster is known to recover late or never. */
  readonly limitMs?: number;
}

/**
 * The followers form a fast majority, but the leader considers one of them stopped, and so does not
 * step down (T4).
 */
const SLOW_CUT_LEADER = [cut(LEADER, LAST), slowDown(LEADER)];

/**
 * One of five voters is down, and two hold undecided entries that their links cannot deliver. When
 * the fifth returns, the time that followers give a stuck leader has grown with the outage (E3).
 */
const LONG_OUTAGE = [
  silence(LAST_THREE),
  sendBurst,
  work(4_000),
  kill(LAST),
  heal(LAST_THREE),
  throttle(FIRST_TWO, 8),
  work(90_000),
  start(LAST),
];

export const CONDITIONS: readonly Condition[] = [
  {
    name: "leader killed",
    voters: 3,
    steps: [kill(LEADER)],
    figure: NO_SERVICE,
  },
  {
    name: "leader silent",
    voters: 3,
    steps: [silence(LEADER)],
    figure: NO_SERVICE,
  },
  {
    name: "leader cut one way",
    voters: 5,
    steps: [changeLinks(LEADER, { canReceive: false })],
    figure: NO_SERVICE,
  },
  {
    name: "bad MTU at the leader",
    voters: 3,
    steps: [changeLinks(LEADER, { hasBadMtu: true }), sendBurst],
    figure: NO_SERVICE,
  },
  {
    name: "bad MTU between two sites",
    voters: 5,
    steps: [changeLinks(LAST_THREE, { hasBadMtu: true }), sendBurst],
    figure: NO_SERVICE,
  },
  {
    name: "all restarted",
    voters: 5,
    steps: [kill(ALL), start(ALL)],
    figure: NO_SERVICE,
  },
  {
    name: "leader flaps",
    voters: 3,
    steps: [flap(LEADER)],
    figure: LOST,
  },
  {
    name: "follower flaps, one down",
    voters: 3,
    steps: [kill(LAST), flap(SECOND)],
    figure: LOST,
  },
  {
    name: "slow leader",
    voters: 3,
    steps: [slowDown(LEADER), work(20_000)],
    figure: MEDIAN,
  },
  {
    name: "slow leader, one down",
    voters: 5,
    steps: [kill(LAST), slowDown(LEADER), work(20_000)],
    figure: MEDIAN,
  },
  {
    name: "slow cut leader",
    voters: 3,
    steps: SLOW_CUT_LEADER,
    figure: STAYS_SLOW,
    limitMs: 30_000,
  },
  {
    name: "slow cut leader, stopped",
    voters: 3,
    steps: [...SLOW_CUT_LEADER, work(15_000), stop(LEADER)],
    figure: STAYS_SLOW,
  },
  {
    name: "slow follower",
    voters: 3,
    steps: [slowDown(SECOND), work(20_000)],
    figure: MEDIAN,
  },
  {
    name: "slow follower, one down",
    voters: 3,
    steps: [slowDown(SECOND), kill(LAST)],
    figure: LOST,
  },
  {
    name: "slow follower, one returns",
    voters: 3,
    steps: [slowDown(SECOND), work(20_000), kill(LAST), work(120_000), start(LAST)],
    figure: STAYS_SLOW,
  },
  {
    name: "two slow, one returns",
    voters: 5,
    steps: [slowDown(TWO_FOLLOWERS), work(20_000), kill(LAST), work(60_000), start(LAST)],
    figure: STAYS_SLOW,
  },
  {
    name: "WAN",
    voters: 5,
    steps: [changeLinks(ALL, { delayMs: 100 })],
    figure: MEDIAN,
  },
  {
    name: "WAN, leader silent",
    voters: 5,
    steps: [changeLinks(ALL, { delayMs: 100 }), work(3_000), silence(LEADER)],
    figure: NO_SERVICE,
  },
  {
    name: "leader's disk stalls",
    voters: 3,
    steps: [delayWrites(LEADER, 600_000)],
    figure: NO_SERVICE,
  },
  {
    name: "leader's disk slow",
    voters: 3,
    steps: [delayWrites(LEADER, 2_000), work(20_000)],
    figure: MEDIAN,
  },
  {
    name: "slow disks, leader killed",
    voters: 3,
    steps: [delayWrites(ALL, 2_000), work(10_000), kill(LEADER)],
    figure: NO_SERVICE,
  },
  {
    name: "thin links, burst",
    voters: 3,
    steps: [throttle(ALL, 80), sendBurst],
    figure: NO_SERVICE,
  },
  {
    name: "thin links, large sync",
    voters: 5,
    steps: [silence(LAST_THREE), sendBurst, work(4_000), kill(LAST), throttle(LAST_THREE, 80)],
    figure: NO_SERVICE,
  },
  {
    name: "long outage",
    voters: 5,
    steps: LONG_OUTAGE,
    figure: NO_SERVICE,
    limitMs: 60_000,
  },
  {
    name: "long outage, thin ones stopped",
    voters: 5,
    steps: [...LONG_OUTAGE, work(5_000), stop(FIRST_TWO)],
    figure: NO_SERVICE,
  },
  {
    name: "thin link, old log",
    voters: 5,
    steps: [miss(LAST, 6), kill(LEADER), start(LEADER), throttle(LAST, 150)],
    figure: CATCH_UP,
  },
  {
    name: "download interrupted",
    voters: 3,
    snapshotMib: 12,
    steps: [miss(LAST, 12), alternate(throttle(LAST, 300), 25_000, silence(LAST), 7_000)],
    figure: CATCH_UP,
  },
  {
    name: "download congested",
    voters: 5,
    snapshotMib: 12,
    steps: [miss(LAST, 12), alternate(throttle(LAST, 600), 12_000, throttle(LAST, 8), 7_000)],
    figure: CATCH_UP,
  },
  {
    name: "download from a thin source",
    voters: 3,
    snapshotMib: 12,
    steps: [miss(LAST, 12), throttle(LAST, 1_000), work(3_000), throttle(SECOND, 30)],
    figure: CATCH_UP,
  },
];
