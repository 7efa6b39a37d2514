/** The options that `serve file` and `serve paxos` share. */

import { type Command, InvalidArgumentError, Option } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import { RETENTION_MS_MIN } from "../../oracle/rules/claims/rules.ts";
import { DEFAULT_LIMITS, LIMIT_RANGES, type OracleLimits } from "../../oracle/rules/limits.ts";
import type { StorageEngine } from "../../paxos/storage/log-storage.ts";
import { type LogFilter, parseLogFilter } from "../io/log-filter.ts";
import { keepStopSignals } from "../io/signals.ts";
import { acceptClockJump, type ClockFlags, maxClockJump } from "../options/clock-options.ts";
import { applyConfigFile, option, readSwitches } from "../options/config.ts";
import type { PeerTlsFlags, ServerTlsFlags } from "../options/tls.ts";
import { parseAddress, parseDurationBetween, parseWait, parseWhole } from "../options/values.ts";
import type { FailpointFlags } from "./failpoints.ts";

/** Durations are in ms. */
export interface ServeFlags extends ClockFlags, ServerTlsFlags, FailpointFlags {
  readonly config?: string;
  readonly listen: string;
  readonly windowAhead: number;
  readonly failoverAdvance: number;
  readonly leaseTtlFloor: number;
  readonly leaseTtlCeiling: number;
  /** Present only where they were given: a default never raises a limit. */
  readonly maxSeqKeys?: number;
  readonly maxSeqCount?: number;
  readonly maxSeqBatchKeys?: number;
  readonly maxLeases?: number;
  readonly claimsMax: number;
  readonly claimRetention: number;
  readonly sessionsMax: number;
  readonly shutdownGrace: number;
  readonly log: LogFilter;
  readonly reflection: boolean;
  readonly metrics: boolean;
  readonly metricsListen: string;
}

export interface ServePaxosFlags extends Omit<ServeFlags, "listen">, PeerTlsFlags {
  readonly adminListen?: string;
  readonly listen?: string;
  readonly nodeId?: number;
  readonly peerListen?: string;
  readonly peers?: string;
  readonly tsoPeers?: string;
  readonly dataDir?: string;
  readonly init?: boolean;
  readonly moveFrom?: string;
  readonly join?: string;
  readonly advertise?: string;
  readonly peerAdvertise?: string;
  readonly tickInterval: number;
  readonly storage: Exclude<StorageEngine, "memory">;
  readonly allowInsecurePeer?: boolean;
}

export const METRICS_LISTEN_DEFAULT = "127.0.0.1:9551";

/**
 * Adds the shared options. `--listen` has another default in each command, which passes its own.
 */
export function addServeOptions(command: Command, listen: Option): Command {
  return command
    .hook("preAction", keepStopSignals)
    .addOption(
      option("--config <file>", "JSON file with these options as keys, without the leading dashes"),
    )
    .addOption(listen.argParser(parseAddress))
    .addOption(
      duration(
        "--window-ahead <time>",
        "how far ahead of the clock timestamps are reserved on disk",
        "3s",
        parseDurationBetween("1ms", "1h"),
      ),
    )
    .addOption(
      duration(
        "--failover-advance <time>",
        "length of the first timestamp window after a leader change",
        "1s",
        parseDurationBetween("1ms", "1h"),
      ),
    )
    .addOption(maxClockJump())
    .addOption(acceptClockJump())
    .addOption(
      duration(
        "--lease-ttl-floor <time>",
        "shortest time to live of a lease",
        "5s",
        parseDurationBetween("1ms", "365d"),
      ),
    )
    .addOption(
      duration(
        "--lease-ttl-ceiling <time>",
        "longest time to live of a lease",
        "300s",
        parseDurationBetween("1ms", "365d"),
      ),
    )
    .addOption(limit("--max-seq-keys <n>", "maximum number of sequences", "maxKeys"))
    .addOption(limit("--max-seq-count <n>", "maximum number of values in a block", "maxCount"))
    .addOption(
      limit("--max-seq-batch-keys <n>", "maximum number of sequences in a batch", "maxBatchKeys"),
    )
    .addOption(limit("--max-leases <n>", "maximum number of leases at a time", "maxLeases"))
    .addOption(
      option("--claims-max <n>", "maximum number of claims: `seq next KEY --claim TEXT`")
        .argParser(parseWhole(1, 10_000_000))
        .default(1_000_000),
    )
    .addOption(
      duration(
        "--claim-retention <time>",
        "how long claims are kept, 1h or longer; 0s keeps them for ever",
        "0s",
        parseRetention,
      ),
    )
    .addOption(
      option("--sessions-max <n>", "maximum number of clients that can repeat a request for values")
        .argParser(parseWhole(0, 1_000_000))
        .default(100_000),
    )
    .addOption(option("--tls-cert <file>", "PEM certificate of this server; turns TLS on"))
    .addOption(option("--tls-key <file>", "PEM private key of that certificate"))
    .addOption(
      option(
        "--tls-client-ca <file>",
        "PEM certificate authority; only clients with a certificate from it are served",
      ),
    )
    .addOption(
      duration(
        "--heartbeat-interval <time>",
        "time between heartbeat lines in the log; 0s turns them off",
        "10s",
        parseWait,
      ),
    )
    .addOption(
      duration(
        "--shutdown-grace <time>",
        "time that calls in progress have to finish when the server shuts down",
        "10s",
        parseWait,
      ),
    )
    .addOption(
      option(
        "--log <level>",
        "lowest level that is logged, to stderr: trace, debug, info, warn, error or off",
      )
        .argParser(parseLogFilter)
        .default(parseLogFilter("info"), "info"),
    )
    .addOption(
      option("--no-reflection", "do not tell clients such as grpcurl which methods the server has"),
    )
    .addOption(
      option(
        "--metrics-listen <host:port>",
        "address to serve metrics, health checks and the status page on, over HTTP",
      )
        .argParser(parseAddress)
        .default(METRICS_LISTEN_DEFAULT),
    )
    .addOption(option("--no-metrics", "do not serve metrics, health checks and the status page"))
    .addOption(
      new Option(
        "--enable-failpoints",
        "fail on purpose, as TSORACLE_FAILPOINTS says; never in production",
      ),
    );
}

/**
 * The flags of a command with the shared options, complemented from the environment and the
 * configuration file.
 * @throws ExitError for a value that does not fit, or flags that contradict each other.
 */
export async function readServeFlags<Flags extends Omit<ServeFlags, "listen">>(
  command: Command,
): Promise<Flags> {
  readSwitches(command);
  const { config } = command.opts<Flags>();
  if (config !== undefined) await applyConfigFile(command, config);
  const flags = command.opts<Flags>();
  if (flags.leaseTtlFloor > flags.leaseTtlCeiling)
    throw usageError("--lease-ttl-floor must not exceed --lease-ttl-ceiling");
  return flags;
}

function duration(
  flags: string,
  description: string,
  standard: string,
  parse: (text: string) => number,
): Option {
  return option(flags, description).argParser(parse).default(parse(standard), standard);
}

function parseRetention(text: string): number {
  const ms = parseDurationBetween("0s", "3650d")(text);
  if (ms === 0 || ms >= RETENTION_MS_MIN) return ms;
  throw new InvalidArgumentError(`"${text}" must be 0s, or 1h or longer.`);
}

function limit(flags: string, description: string, name: keyof OracleLimits): Option {
  const { from, through } = LIMIT_RANGES[name];
  const standard = DEFAULT_LIMITS[name];
  return option(
    flags,
    `${description}; can be raised, never lowered (default: ${standard})`,
  ).argParser(parseWhole(from, through));
}
