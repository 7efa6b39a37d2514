/** Notices on any node that the leader is not erasing the results of one machine's claims. */
import { readClaimTimes } from "../../machine/claims.ts";
import type { MachineState } from "../../machine/state.ts";
import { CLAIMS_TABLE } from "../../machine/tables/catalog.ts";
import { readClaimStep } from "../leader/claim-sweep.ts";
import type { ErasureSchedule } from "./schedule.ts";

/** The age from which a result is late, as a multiple of `feedMs`. A sweep needs at most 1.125. */
const LATE_FACTOR = 1.25;
/** The number of checks for which a late result may stay before that is a problem. */
const LATE_CHECKS = 3;

export class ClaimExpiry {
  readonly #machine: { readonly state: Readonly<MachineState> };
  readonly #schedule: ErasureSchedule;
  /** The key at which the next check begins. It stays while those claims have a late result. */
  #from = "";
  #lateChecks = 0;

  constructor(machine: { readonly state: Readonly<MachineState> }, schedule: ErasureSchedule) {
    this.#machine = machine;
    this.#schedule = schedule;
  }

  get isOverdue(): boolean {
    return this.#lateChecks > LATE_CHECKS;
  }

  /** Reads some claims, which are a fair sample because keys are digests. Call it every `checkMs`. */
  check(nowMs: number): void {
    const rows = this.#machine.state.tables.get(CLAIMS_TABLE);
    const { claims, next } = readClaimStep(rows, this.#from);
    const lateMs = nowMs - LATE_FACTOR * this.#schedule.feedMs;
    const isLate = claims.some(([, stored]) => (readClaimTimes(stored).nowMs ?? nowMs) < lateMs);
    this.#lateChecks = isLate ? this.#lateChecks + 1 : 0;
    if (!isLate) this.#from = next;
  }
}
