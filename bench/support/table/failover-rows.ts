/** The rows of the failover tables. Each election timeout is measured on new clusters. */

export const FAILOVER_ROWS = [1_000, 500].map((electionTimeoutMs) => ({
  name: `failover-${electionTimeoutMs}ms`,
  electionTimeoutMs,
}));

export type FailoverRow = (typeof FAILOVER_ROWS)[number];

/** A graceful stop of the leader, without and with `--reuse-confirmation`. */
export const HANDOVER_ROW = { name: "handover", sides: ["default", "reusing"] } as const;

export const SIGNALS = ["SIGKILL", "SIGSTOP"] as const;

export const FAILOVER_LABELS = {
  etcd: "A `put` in etcd",
  ts: "`getTs` on `serve paxos`",
  seq: "`getSeq` on `serve paxos`",
  connect: "An invoice through `connect`",
};

/** The number of times that each client sees each signal. Elections vary more than rates do. */
export function countFaults(rounds: number): number {
  return 2 * rounds - 1;
}
