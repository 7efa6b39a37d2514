/** `--election-timeout`, which `serve paxos` and `cluster` share. */
import type { Option } from "commander";
import { resolveCoreOptions } from "../../paxos/core/model/options.ts";
import { ELECTION_TIMEOUT_MS_RANGE } from "../../paxos/node/timeouts.ts";
import { option } from "./config.ts";
import { formatDuration, parseDurationBetween } from "./values.ts";

export function electionTimeout(): Option {
  const from = formatDuration(ELECTION_TIMEOUT_MS_RANGE.from);
  const through = formatDuration(ELECTION_TIMEOUT_MS_RANGE.through);
  const { electionTicks, tickMs } = resolveCoreOptions();
  return option(
    "--election-timeout <time>",
    `a node starts an election when its leader has been silent for this long, from ${from} to ${through}. The other timeouts between nodes are derived from it, and nodes may have different values (default: ${formatDuration(electionTicks * tickMs)})`,
  ).argParser(parseDurationBetween(from, through));
}
