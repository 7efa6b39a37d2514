/**
 * A job queue with an HTTP API and long polling, on three processes. The leader is killed with
 * SIGKILL while workers are taking jobs, and no job is lost or run twice. A job stays with its
 * worker until it is finished, so a worker that crashes must restart under the same name.
 *
 *     npx tsx examples/job-queue.ts
 */
import { type AppNode, defineMachine, OracleError, table } from "tsoracle/app";
import { serve, startProcesses } from "./three-processes.ts";

type NewJob = { id: string; task: string };
type Job = NewJob & { number: number };
type Worker = { worker: string };
type Receipt = Worker & { number: number };

// Every command is idempotent, because a client that received no response retries on another node.
const queue = defineMachine({
  state: {
    numberOfJob: table<string, number>(),
    waiting: table<number, Job>(),
    runningOn: table<string, Job>(),
  },
  commands: {
    add({ numberOfJob, waiting }, { id, task }: NewJob, tx) {
      const known = numberOfJob.get(id);
      if (known !== undefined) return known;
      const number = Number(tx.nextNumber("jobs", { first: 1n }));
      numberOfJob.set(id, number);
      waiting.set(number, { id, task, number });
      return number;
    },
    take({ waiting, runningOn }, { worker }: Worker) {
      const job = runningOn.get(worker) ?? waiting.values({ limit: 1 })[0];
      if (job === undefined) return undefined;
      waiting.delete(job.number);
      runningOn.set(worker, job);
      return job;
    },
    finish({ runningOn }, { worker, number }: Receipt) {
      if (runningOn.get(worker)?.number === number) runningOn.delete(worker);
    },
  },
});

/** Waits up to 20 s for a job. Returns undefined if none came, or another worker was faster. */
async function poll(node: AppNode<{ queue: typeof queue }>, worker: string, signal: AbortSignal) {
  try {
    await node.waitFor(({ queue }) => queue.runningOn.has(worker) || queue.waiting.size > 0, {
      deadlineMs: 20_000,
      signal,
    });
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_DEADLINE") return undefined;
    throw error;
  }
  return node.machines.queue.take({ worker });
}

async function demo(): Promise<void> {
  const { ids, start, send, findLeader, kill } = await startProcesses(import.meta.url);
  const leader = await findLeader();
  const ran: Job[] = [];

  async function work(worker: string): Promise<void> {
    for (;;) {
      const job = await send<Job | null>("POST /take", { worker });
      if (job === null) continue;
      if (ran.push(job) === 25) {
        kill(leader);
        console.log(`node ${leader} is the leader, and is killed after 25 jobs`);
      }
      await send("POST /finish", { worker, number: job.number });
    }
  }
  const add = (): Promise<number>[] =>
    Array.from({ length: 100 }, (_, n) => send("POST /jobs", { id: `mail-${n}`, task: "send" }));

  for (const worker of ["ada", "ben", "cleo", "dora"]) void work(worker);
  console.log("4 workers wait for jobs, and 100 jobs are added twice each");
  await Promise.all([...add(), ...add()]);
  await send("GET /idle");
  start(leader);
  for (const id of ids)
    console.log(`node ${id}: ${await send("GET /idle", undefined, id)} jobs, all finished`);
  const numbers = ran.map(({ number }) => number).sort((a, b) => a - b);
  const gaps = numbers.filter((number, index) => number !== index + 1).length;
  const jobs = new Set(ran.map(({ id }) => id)).size;
  console.log(`the workers made ${ran.length} runs of ${jobs} jobs, ${gaps} out of sequence`);
  process.exit();
}

if (process.argv.length === 2) await demo();
else
  await serve({ queue }, (node) => ({
    "POST /jobs": (job: NewJob) => node.machines.queue.add(job),
    "POST /take": ({ worker }: Worker, signal) => poll(node, worker, signal),
    "POST /finish": (receipt: Receipt) => node.machines.queue.finish(receipt),
    // Responds with the number of jobs once all of them are finished.
    "GET /idle": (_, signal) =>
      node.waitFor(
        ({ queue }) => queue.waiting.size + queue.runningOn.size === 0 && queue.numberOfJob.size,
        { signal },
      ),
  }));
