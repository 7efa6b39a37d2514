/**
 * The `seq` commands. `next` goes through `OracleClient`; the others are not part of its API, so
 * they call the leader directly.
 */
import { type Command, Option } from "commander";
import { epochParts } from "../../base/epoch.ts";
import { messageOf, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { keySize } from "../../client/arguments.ts";
import type { Sequence } from "../../gen/tsoracle/node/v1/node.ts";
import { claimLine, incompleteLine, sequenceLine } from "../../recovery/lists/lines.ts";
import { EARLIEST_MS } from "../../recovery/times.ts";
import { readSequenceFile } from "../io/input-files.ts";
import { print, printList, printOnce } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";
import { addEtcdOptions, type EtcdFlags } from "../options/etcd-options.ts";
import { existingPlace } from "../options/place.ts";
import { parseTime, parseU64, parseWhole, valuesOf } from "../options/values.ts";
import { addConnectionOptions, type ConnectionFlags, withClient } from "../remote/connection.ts";
import { checkListedKeys, checkNames } from "../remote/garbled-names.ts";
import { withLeader } from "../remote/leader-calls.ts";
import { initSequences, listClaims, listSequences } from "../remote/sequences.ts";

const INIT_HELP = `
FILE has a row for each sequence: the key and the next value, which is one more
than the highest value in use. It may also have the three columns of \`seq list\`,
of which the last one counts. Columns are separated by tabs, commas, semicolons
or bars. Quoted cells, a header, titles and the tables of psql and mysql are
recognised. A list that is ambiguous or was cut off is refused.

With tabs, \\t, \\n, \\r, \\" and \\\\ in a key stand for a tab, a line feed, a
carriage return, a quotation mark and a backslash.

Nothing is changed if a line is wrong, or names a sequence that has granted
values and began elsewhere. A run that was cut off can be repeated: a sequence
that began where its line says counts as done.

A KEY that begins with a hyphen comes last: seq init --first 7 -- -key`;

export function addSequences(program: Command): void {
  const seq = program.command("seq").description("gapless sequences, one per key");
  const key = ["<key>", "name of the sequence, 1 to 128 bytes of UTF-8"] as const;
  addConnectionOptions(seq.command("next"))
    .description("take the next values; after exit code 4 they may be used up, see the message")
    .argument(...key)
    .addOption(
      new Option("-n, --count <n>", "number of values")
        .argParser(parseWhole(1, 0xffff_ffff))
        .default(1),
    )
    .option(
      "--claim <text>",
      "what the values are for, such as an order's id: the same claim gets the same values again",
    )
    .addOption(
      new Option(
        "--since <time>",
        "when nobody had used the claim yet, like 2026-12-24T12:00Z: for servers that forget old ones",
      ).argParser(parseTime),
    )
    .action(async (name: string, flags: NextFlags) => {
      const { claim, since } = flags;
      if (since !== undefined && since.getTime() < EARLIEST_MS) warnOfEarlyTime(since);
      await checkNames(flags, name, claim);
      await withClient(flags, async (client) => {
        const { key, start, count, epoch } = await client
          .getSeq(
            name,
            flags.count,
            claim === undefined && since === undefined ? undefined : { claim, since },
          )
          .catch((error: unknown) => {
            throw withNextStep(error);
          });
        const taken = { key, start, count, epoch: epochParts(epoch) };
        if (claim !== undefined) return print(flags, taken, valuesOf(start, count));
        await printOnce(flags, taken, valuesOf(start, count), (reason) => lostBlock(taken, reason));
      });
    });
  addConnectionOptions(seq.command("peek"))
    .description("show the next value without taking it")
    .argument(...key)
    .action(async (name: string, flags: ConnectionFlags) => {
      await withLeader(flags, async (calls) => {
        const { sequence } = await sized(name, calls.value("peekSeq", { key: name }));
        await print(flags, { ...sequence }, [sequence?.next]);
      });
    });
  addConnectionOptions(seq.command("claims"))
    .description("list who has which values: claim, first value, next value")
    .argument(...key)
    .addOption(new Option("--number <n>", "only the claim with this value").argParser(parseU64))
    .action(async (name: string, flags: ConnectionFlags & { readonly number?: bigint }) => {
      await withLeader(flags, (calls) =>
        printList(flags, "claims", listClaims(calls, { key: name, number: flags.number }), {
          lineOf: ({ claim, first, count }, isFirst) =>
            claimLine(claim, first, first + BigInt(count), isFirst),
          incompleteLine,
        }),
      );
    });
  addInit(seq);
  addList(seq);
}

interface NextFlags extends ConnectionFlags {
  readonly count: number;
  readonly claim?: string;
  readonly since?: Date;
}

function warnOfEarlyTime(since: Date): void {
  process.stderr.write(
    `warning: --since is ${since.toISOString()}, before the year 2000: a number counts milliseconds since 1970, not seconds. Once the server has forgotten any claim, it refuses new claims with this time\n`,
  );
}

/** Says how the values can be had that may have been taken. */
function withNextStep(error: unknown): unknown {
  if (!(error instanceof OracleError) || error.claim === undefined) return error;
  const { code, detail, claim, cause } = error;
  const step = `to get what was taken, repeat the command within an hour with --claim ${claim}`;
  return new OracleError(code, `${detail}; ${step}`, { cause, claim });
}

/** The values are granted, and no other caller gets them. */
function lostBlock(
  { key, start, count }: { readonly key: string; readonly start: bigint; readonly count: number },
  reason: unknown,
): ExitError {
  const of = `of ${JSON.stringify(key)}`;
  const what =
    count === 1
      ? `value ${start} ${of} is used up, but was not printed`
      : `values ${start} to ${start + BigInt(count) - 1n} ${of} are used up, but not all were printed`;
  return new ExitError(EXIT.unknown, `${what}: ${messageOf(reason)}`);
}

/** Adds the size of the key to the server's refusal, which does not say what is wrong with it. */
async function sized<T>(key: string, reply: Promise<T>): Promise<T> {
  return reply.catch((error: unknown) => {
    if (!(error instanceof ExitError) || error.exitCode !== EXIT.usage) throw error;
    throw usageError(`${error.message}: the key has ${keySize(key)}`);
  });
}

interface InitFlags extends ConnectionFlags {
  readonly first?: bigint;
  readonly from?: string;
}

function addInit(seq: Command): void {
  addConnectionOptions(seq.command("init"))
    .description("set the first value of sequences that have granted none yet")
    .argument("[key]", "name of the sequence, 1 to 128 bytes of UTF-8")
    .addOption(new Option("--first <n>", "the first value").argParser(parseU64))
    .option("--from <file>", "read keys and first values from a file, or - for standard input")
    .addHelpText("after", INIT_HELP)
    .action(async (key: string | undefined, flags: InitFlags) => {
      const { first, from } = flags;
      if (from !== undefined && key === undefined && first === undefined)
        return initFrom(from, flags);
      if (key === undefined || first === undefined || from !== undefined)
        throw usageError("seq init needs either a KEY and --first N, or --from FILE");
      await checkNames(flags, key);
      await withLeader(flags, async (calls) => {
        const { sequence } = await sized(key, calls.value("initSeq", { key, first }));
        await print(flags, { ...sequence }, [sequence?.next]);
      });
    });
}

async function initFrom(file: string, flags: ConnectionFlags): Promise<void> {
  const { name, sequences } = await readSequenceFile(file);
  const { set, before } = await withLeader(flags, async (calls) => {
    await checkListedKeys(calls, { name, sequences });
    return initSequences(calls, name, sequences);
  });
  await print(flags, { sequences: sequences.length, set, before }, [
    `${sequences.length} sequences: ${set} set, ${before} had begun there before`,
  ]);
}

const LISTED_IN_ETCD =
  "list those that this etcd cluster holds, HOST:PORT,HOST:PORT,HOST:PORT; asks no server";

interface ListFlags extends ConnectionFlags, EtcdFlags {
  readonly limit?: number;
  readonly after: string;
  readonly dataDir?: string;
  readonly withUndecided?: boolean;
}

function addList(seq: Command): void {
  const command: Command = addConnectionOptions(seq.command("list"))
    .description("list the sequences: key, first value, next value")
    .addOption(
      new Option("--limit <n>", "maximum number of sequences").argParser(parseWhole(1, 1_000_000)),
    )
    .option("--after <key>", "list only the keys after this one", "")
    // without a variable: a machine that sets it for its node would never ask the server
    .option("--data-dir <dir>", "list those in the directory of a stopped node; asks no server")
    .option(
      "--with-undecided",
      "with --data-dir: include the last entries of the log, which may be undecided",
    )
    .action(async (flags: ListFlags) => {
      const { dataDir, etcdEndpoints } = flags;
      const printed = (pages: AsyncIterable<readonly Listed[]>): Promise<void> =>
        printList(flags, "sequences", pages, {
          lineOf: ({ key, first, next }, isFirst) => sequenceLine(key, first, next, isFirst),
          incompleteLine,
        });
      if (dataDir === undefined && etcdEndpoints === undefined)
        return withLeader(flags, (calls) => printed(listSequences(calls, flags)));
      const { storedSequences } = await import("../../recovery/state/place.ts");
      const place = await existingPlace(command, flags);
      await printed(storedSequences(place, { ...flags, reporter: stderrReporter }));
    });
  // without a variable, too
  addEtcdOptions(command, new Option("--etcd-endpoints <list>", LISTED_IN_ETCD));
}

type Listed = Pick<Sequence, "key" | "first" | "next">;
