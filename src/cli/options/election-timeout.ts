/** `--election-timeout`, which `serve paxos` and `cluster` share. */
import type { Option } from "commander";
import { ELECTION_TIMEOUT_MS_RANGE } from "../../paxos/node/timeouts.ts";
import { option } from "./config.ts";
import { formatDuration, parseDurationBetween } from "./values.ts";

export function electionTimeout(): Option {
  const { from, through } = ELECTION_TIMEOUT_MS_RANGE;
  return option(
    "--election-timeout <time>",
    "a node starts an election when its leader has been silent for this long; the other timeouts between nodes are derived from it (default: 1s)",
  ).argParser(parseDurationBetween(formatDuration(from), formatDuration(through)));
}
