/** The record of one case of `checkFailovers`. */
import type { OracleError } from "../../../lib/base/errors.ts";
import type { AnsweredCall } from "./calls.ts";

export class History {
  /** The lines of a failure's message. */
  readonly events: string[] = [];
  /** The calls that have their final answer, in the order of those answers. */
  readonly calls: AnsweredCall[] = [];
  /** The exceptions other than refusals, including those whose answer was lost. */
  readonly exceptions: { readonly id: string; readonly error: OracleError }[] = [];
  /** The number of rounds that have begun. */
  rounds = 0;
  /** The number of rounds that ended with another leader. */
  failovers = 0;

  /** @param nowMs the virtual time */
  note(nowMs: number, event: string): void {
    this.events.push(`${String(Math.round(nowMs)).padStart(7)} ms  ${event}`);
  }
}
