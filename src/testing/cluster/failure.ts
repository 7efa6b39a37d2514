/** The error of a simulated run, which says how to repeat it. */
import { inThisRelease, shareClass } from "../../lib/base/copies.ts";
import { messageOf } from "../../lib/base/errors.ts";
import type { ScheduledFault } from "./fault.ts";
import type { Run } from "./run.ts";
import type { ClusterSettings, Profile } from "./settings.ts";
import type { ClusterUsers } from "./users.ts";

export interface FailureParts {
  readonly seed: number;
  readonly profile: Profile;
  readonly settings: ClusterSettings;
  /** The faults that were injected before the failure, in order. */
  readonly faults: readonly ScheduledFault[];
  /** How to reproduce the run, provided that its settings were drawn from the seed. */
  readonly again: string;
  readonly cause: unknown;
  /** The command during which a user's code threw `cause`, for the message. */
  readonly during?: string | undefined;
  /** The likely causes in the user's machine, which are added to the message. @internal */
  readonly advice?: string | undefined;
}

/**
 * A run that failed. `cause` is the `Violation`, or the error that code under test has thrown.
 * @category Start here
 */
export class SimulationFailure extends Error {
  static {
    shareClass(SimulationFailure, inThisRelease("SimulationFailure"));
  }

  override readonly name = "SimulationFailure";
  readonly seed: number;
  readonly profile: Profile;
  /** @internal */
  readonly settings: ClusterSettings;
  /** @internal */
  readonly faults: readonly ScheduledFault[];
  readonly again: string;

  /** @internal */
  constructor({ seed, profile, settings, faults, again, cause, during, advice }: FailureParts) {
    const origin = during === undefined ? "" : `; thrown during ${during}`;
    const finding = `${messageOf(cause)}${origin}${advice === undefined ? "" : `; ${advice}`}`;
    super(`seed ${seed}, profile ${profile}: ${finding}; again: ${again}`, { cause });
    this.seed = seed;
    this.profile = profile;
    this.settings = settings;
    this.faults = faults;
    this.again = again;
  }
}

/** Records the failure in the run's trace, and returns the error to throw. */
export function failRun(
  run: Run<ClusterUsers>,
  parts: Omit<FailureParts, "faults">,
): SimulationFailure {
  run.failed(parts.cause);
  return new SimulationFailure({ ...parts, faults: run.faults });
}
