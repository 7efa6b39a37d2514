/**
 * A single application node that works through many commands. Runs as a child process of the
 * benchmark, sends the times in milliseconds as its only message, and fails if a result is wrong.
 *
 *     node --import tsx bench/support/scale-node.ts TASK
 *
 * TASK is a `ScaleTask` as JSON.
 */
import { setTimeout as delay } from "node:timers/promises";
import { type Change, defineMachine, restoreBackup, startNode, table } from "tsoracle/app";

export type ScaleTask = { readonly directory: string; readonly commands: number } & (
  | { readonly type: "catch-up" | "concurrent"; readonly rounds: number }
  /** `archive` writes the archive that `restore` reads. */
  | { readonly type: "archive" | "restore"; readonly archive: string }
);

const ROW = "v".repeat(100);
const CALLERS = 256;
const CONCURRENT = { concurrency: 64, keys: 1_000, handlerMs: 200 };

const task: ScaleTask = JSON.parse(process.argv[2] ?? "");
const { directory, commands } = task;
const store = defineMachine({
  state: { rows: table<number, string>() },
  feed: "rounds" in task ? {} : undefined,
  commands: {
    append({ rows }, row: string, tx) {
      rows.set(Number(tx.nextNumber("rows", { first: 0n })), row);
    },
  },
});

process.on("disconnect", () => process.exit());
if ("rounds" in task) process.send?.(await timeConsumers(task.rounds));
else if (task.type === "archive") process.send?.(await writeArchive(task.archive));
else process.send?.(await timeRestore(task.archive));

/** Each round has a consumer that is stopped before the first command, and resumes after the last. */
async function timeConsumers(rounds: number): Promise<readonly number[]> {
  const node = await start({ init: true });
  const names = Array.from({ length: rounds }, (_, round) => `round-${round}`);
  const isConcurrent = task.type === "concurrent";
  const keys = isConcurrent ? CONCURRENT.keys : 1;
  const orderBy = ({ writes }: Pick<Change, "writes">) => Number(writes[0]?.key) % keys;
  const options = (name: string) => ({
    ...(isConcurrent && { concurrency: CONCURRENT.concurrency, orderBy }),
    from: "start",
    alongside: names.filter((other) => other !== name),
  });
  for (const name of names) {
    const consumer = node.consume("store", name, () => undefined, options(name));
    await node.waitFor(
      () =>
        node
          .status()
          .machines[0]?.consumers.some(
            (each) => each.name === name && each.cursor !== undefined,
          ) === true,
    );
    await consumer.close();
  }
  await fill(node);
  const timesMs = [];
  for (const name of names) {
    const done = Promise.withResolvers<void>();
    const nextOf = Array.from({ length: keys }, (_, key) => key);
    let handled = 0;
    const began = performance.now();
    const check = ({ writes }: Pick<Change, "writes">): void => {
      const [write] = writes;
      const key = orderBy({ writes });
      const next = nextOf[key] ?? 0;
      if (write?.type !== "set" || write.key !== next || write.row !== ROW) {
        done.reject(
          new Error(`the consumer expected row ${next}, but got ${JSON.stringify(writes)}`),
        );
      }
      nextOf[key] = next + keys;
      if (++handled === commands) done.resolve();
    };
    const consumer = node.consume(
      "store",
      name,
      isConcurrent ? (change) => delay(CONCURRENT.handlerMs).then(() => check(change)) : check,
      options(name),
    );
    await done.promise;
    timesMs.push(performance.now() - began);
    await consumer.close();
  }
  await node.close();
  return timesMs;
}

async function writeArchive(archive: string): Promise<readonly number[]> {
  const node = await start({ init: true, archive: { directory: archive } });
  await fill(node);
  await node.close();
  return [];
}

/** A restore lasts until a node on the new directory has answered a read. */
async function timeRestore(archive: string): Promise<readonly number[]> {
  const began = performance.now();
  const { sequences } = await restoreBackup({ archive, directory, drill: true });
  const node = await start({});
  const size = await node.read(({ store }) => store.rows.size);
  const ms = performance.now() - began;
  const intact = await node.read(({ store }) => {
    let key = 0;
    while (store.rows.get(key) === ROW) key += 1;
    return key;
  });
  await node.close();
  const numbers = Object.values(sequences).join();
  if (size !== commands || intact !== commands || numbers !== String(commands)) {
    throw new Error(
      `a restore of ${commands} commands has ${size} rows, of which the first ${intact} are correct, and the next number ${numbers}`,
    );
  }
  return [ms];
}

function start(options: {
  readonly init?: true;
  readonly archive?: { readonly directory: string };
}) {
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: ignore, error: console.error };
  return startNode({ ...options, directory, machines: { store }, deadlineMs: 60_000, logger });
}

async function fill(node: Awaited<ReturnType<typeof start>>): Promise<void> {
  let left = commands;
  const caller = async (): Promise<void> => {
    while (left-- > 0) await node.machines.store.append(ROW);
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
}
