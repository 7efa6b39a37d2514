/** Routes a Raft log's entries and snapshots to the existing machine, or to the envelope. */
import { type AppliedAt, envelope, OracleMachine, type StateMachine } from "tsoracle";

/** Stored with each entry and snapshot. Those from before the adoption are `plain`. */
export type Kind = "plain" | "envelope";

export class AdoptedState {
  readonly oracle = new OracleMachine();
  readonly machines: Record<Kind, StateMachine>;
  /** Snapshots keep their old format until the first envelope entry, so older nodes can read them. */
  #snapshotKind: Kind = "plain";

  constructor(ledger: StateMachine) {
    this.machines = { plain: ledger, envelope: envelope({ oracle: this.oracle, ledger }) };
  }

  apply(kind: Kind, bytes: Uint8Array, at: AppliedAt): Uint8Array {
    if (kind === "envelope") this.#snapshotKind = kind;
    return this.machines[kind].apply(bytes, at);
  }

  async snapshot(): Promise<{ kind: Kind; chunks: Uint8Array[] }> {
    const kind = this.#snapshotKind;
    const view = this.machines[kind].capture();
    try {
      const chunks: Uint8Array[] = [];
      for await (const chunk of view.chunks()) chunks.push(new Uint8Array(chunk));
      return { kind, chunks };
    } finally {
      view.release();
    }
  }

  async restore(kind: Kind, chunks: readonly Uint8Array[]): Promise<void> {
    const sink = this.machines[kind].stage();
    for (const chunk of chunks) await sink.write(chunk);
    (await sink.finish()).install();
    if (kind === "envelope") this.#snapshotKind = kind;
  }
}
