/**
 * A simulated cluster whose log has the inputs of commands, which no node writes any more. Its
 * nodes begin with hand-written machines, through which the test appends the entries.
 */
import { encodeInput } from "../../../src/app/calls/inputs.ts";
import type { Machines } from "../../../src/app/node/options.ts";
import { DefinedMachine } from "../../../src/app/replica/defined-machine.ts";
import { channel } from "../../../src/envelope/channel.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { invariant } from "../../../src/lib/base/invariant.ts";
import type { StateMachine } from "../../../src/log.ts";
import { Definition } from "../../../src/machine/definition.ts";
import { entryCodec, type InputEntry } from "../../../src/machine/entries.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import {
  TestCluster,
  type TestClusterOptions,
  type TestReleaseOptions,
} from "../../../src/testing/app/test-cluster.ts";
import { NOW_MS } from "../app-replica.ts";
import { at } from "../oracle/oracle-life.ts";

const SESSION = { disk: "writer", boot: 1, nonce: 1 };

/** Appends entries through the leader. It runs them too, which gives it the hashes of a check. */
class InputWriter {
  readonly #cluster: TestCluster<Machines>;
  readonly #originals: ReadonlyMap<string, DefinedMachine>;
  #serial = 0;

  constructor(cluster: TestCluster<Machines>, machines: Machines) {
    this.#cluster = cluster;
    this.#originals = createReplicas(machines);
  }

  async activate(name: string): Promise<void> {
    const { version, commands } = this.#find(name).definition;
    const to = { version, commands: Object.keys(commands) };
    await this.#append(name, { type: "activate", from: 0, to });
  }

  async call(name: string, command: string, given?: unknown): Promise<void> {
    const serial = ++this.#serial;
    const input = new Uint8Array(encodeInput(this.#find(name).definition, command, given));
    const calls = [{ serial, command, input }];
    const batch = { session: SESSION, waitingFrom: serial, after: 0, calls };
    const timestamp = await this.#cluster.node(await this.#cluster.serves()).oracle.getTs();
    await this.#append(name, { type: "calls", batch, timestamp });
  }

  /** Records the hashes of the calls so far, with which a replay is compared. */
  async check(name: string): Promise<void> {
    const { hash, numbersHash } = this.#find(name).state;
    await this.#append(name, { type: "check", hash, numbersHash });
  }

  async #append(name: string, entry: InputEntry): Promise<void> {
    const bytes = entryCodec.encode(entry);
    const { log } = this.#cluster.node(await this.#cluster.serves());
    const outcome = await channel(log, name).propose(bytes);
    invariant(outcome.type === "applied", "the leader applies an input");
    this.#find(name).apply(bytes, at(epoch(1n)));
  }

  #find(name: string): DefinedMachine {
    const found = this.#originals.get(name);
    invariant(found !== undefined, "the machine is defined");
    return found;
  }
}

/**
 * Starts a cluster, and activates its machines with inputs. A node runs the definitions only once
 * the test has deployed them. A snapshot from before that has the rows, but not the sequences.
 */
export async function startOnInputs<M extends Machines>(
  options: TestClusterOptions<M> & { readonly machines: M },
): Promise<TestCluster<M> & { readonly inputs: InputWriter }> {
  const machines = (): M => createStandIns(options.machines) as M;
  const cluster = await TestCluster.start<M>({ ...options, machines });
  const inputs = new InputWriter(cluster as TestCluster<Machines>, options.machines);
  for (const name of Object.keys(options.machines)) await inputs.activate(name);
  return Object.assign(cluster, { inputs });
}

/** Stops all nodes, and starts them with a release. A node that refuses it is left in `faults`. */
export async function deployAll(
  cluster: Pick<TestCluster<Machines>, "ids" | "deploy">,
  machines: Machines,
  options?: TestReleaseOptions,
): Promise<void> {
  await Promise.allSettled(cluster.ids.map((id) => cluster.deploy(id, machines, options)));
}

function createStandIns(machines: Machines): Machines {
  const standIns = [...createReplicas(machines)].map(([name, replica]) => {
    const standIn: StateMachine = {
      apply: (entry, applied) => replica.apply(entry, applied),
      capture: () => replica.capture(),
      stage: () => replica.stage(),
    };
    return [name, standIn];
  });
  return Object.fromEntries(standIns);
}

function createReplicas(machines: Machines): Map<string, DefinedMachine> {
  const oracle = new OracleMachine();
  const takeOver = oracle.begin({ epoch: epoch(1n) });
  takeOver.apply({
    type: "take-over",
    epoch: epoch(1n),
    now: NOW_MS,
    limits: DEFAULT_LIMITS,
    failoverAdvanceMs: 1,
    maxClockJumpMs: 1_000,
  });
  takeOver.commit();
  const replicas = new Map<string, DefinedMachine>();
  for (const [name, definition] of Object.entries(machines)) {
    invariant(definition instanceof Definition, "only a defined machine has inputs");
    const replica = new DefinedMachine(name, definition, oracle);
    replica.replay.finish();
    replicas.set(name, replica);
  }
  return replicas;
}
