/** A cluster whose nodes are replaced one after another. It has three members at a time. */
import { type Machine, Machines } from "../../../test/support/processes/machines.ts";
import type { StruckNodes, Undo } from "./nodes.ts";

const MEMBERS = 3;

export class ChangingMembers implements StruckNodes {
  readonly #machines: Machines;
  #replaced = 0;

  private constructor(machines: Machines) {
    this.#machines = machines;
  }

  /** @param args further flags of every node */
  static async start(args: readonly string[]): Promise<ChangingMembers> {
    const machines = await Machines.of(2 * MEMBERS, args);
    machines.found(MEMBERS);
    return new ChangingMembers(machines);
  }

  get endpoints(): readonly string[] {
    return this.#machines.endpoints;
  }

  get pids(): readonly number[] {
    return this.#machines.pids;
  }

  checkNodes(): void {
    this.#machines.checkNodes();
  }

  allAnswer(): Promise<void> {
    return this.#machines.allAnswer();
  }

  waitForCatchUp(): Promise<void> {
    return this.allAnswer();
  }

  saveLogs(folder: string): void {
    this.#machines.saveLogs(folder);
  }

  end(): Promise<void> {
    return this.#machines.end();
  }

  /** Replaces the oldest member with a new node. */
  async strike(): Promise<Undo> {
    const { all } = this.#machines;
    const [old, fresh] = [this.#replaced, this.#replaced + MEMBERS].map(
      (index) => all[index % all.length],
    );
    if (old === undefined || fresh === undefined) throw new RangeError("there are six machines");
    this.#replaced += 1;
    const replaced = this.#replace(old, fresh);
    replaced.catch(() => undefined); // awaited at the end of the fault
    return async () => {
      await replaced;
      return true;
    };
  }

  async #replace(old: Machine, fresh: Machine): Promise<void> {
    const oldId = await old.memberId();
    fresh.join(this.#machines.addresses(this.#machines.all.length));
    const ids = [oldId, await fresh.memberId()].map(String);
    const { code, stderr } = await this.#machines.admin("replace", ...ids).ended;
    if (code !== 0) {
      throw new Error(`admin replace ${ids.join(" ")} exited with ${code}:\n${stderr}`);
    }
    await old.stop();
    old.loseDisk();
  }
}
