/** The oracle on the only disk that is left of a cluster, and its log as that of a new one. */
import { frameCodec } from "../envelope/frame.ts";
import type { StoppedLog } from "../paxos/storage/log-storage.ts";
import { loneVoter } from "../paxos/storage/lone-voter.ts";
import type { NewDirectory } from "../paxos/storage/new-directory.ts";
import {
  type MissingNumbers,
  type Raised,
  recoveryCommands,
  sequencesIn,
} from "./recovery-commands.ts";
import { readStoppedState, type StoppedState } from "./stopped-state.ts";

export interface Survivor extends StoppedState {
  /** See `Recovery`. */
  readonly uncertain: ReadonlySet<string>;
}

/** Reads all entries, undecided ones too: callers may have been answered from them. */
export async function readSurvivor(log: StoppedLog): Promise<Survivor> {
  const uncertain = new Set<string>();
  const state = await readStoppedState(log, {
    withUndecided: true,
    onShared: (command) => {
      for (const key of sequencesIn(command)) uncertain.add(key);
    },
  });
  return { ...state, uncertain };
}

export interface Successor extends Omit<Raised, "commands"> {
  readonly content: NewDirectory;
}

/**
 * Changes `survivor.tables` to the state after the recovery.
 * @throws CliError for wrong usage if a sequence cannot be raised as asked.
 */
export async function successorOf(
  log: StoppedLog,
  { tables, uncertain }: Survivor,
  {
    address,
    highWater,
    missing,
  }: {
    /** At which machines that join reach this node. */
    readonly address: string;
    readonly highWater: number;
    readonly missing: MissingNumbers;
  },
): Promise<Successor> {
  let counts = { raised: 0, created: 0 };
  const content = await loneVoter(log, {
    address,
    nowMs: Date.now(),
    commandsOf: (epoch) => {
      const recovery = { epoch, highWater, missing, uncertain };
      const { commands, ...rest } = recoveryCommands(tables, recovery);
      counts = rest;
      return commands.map((command) => frameCodec.encode([{ channel: "oracle", command }]));
    },
  });
  return { content, ...counts };
}
