/** The rule by which every backend refuses the settings that can lose an entry or a snapshot. */
import { inspect } from "node:util";
import { invalidOption } from "../../lib/base/errors.ts";

/** One setting of a log, compared with the value that the backend needs. */
export interface Requirement {
  /** The name by which `acceptSettings` refers to the setting. */
  readonly setting: string;
  /** The stream or table that has the setting, if the backend checks several. */
  readonly owner?: string | undefined;
  /** The current value, or undefined if the server does not report it. */
  readonly value: unknown;
  readonly isMet: boolean;
  /** The words that follow "must be" in the error. */
  readonly expected: string;
  /** Whether the backend cannot work without the setting, so that it cannot be accepted. */
  readonly isEssential?: boolean | undefined;
}

/**
 * Refuses a log that fails a requirement, unless the user has accepted that setting by name.
 * @param subject the log, as in "the topic billing"
 * @param requirements all requirements, including those that are met
 * @throws OracleError TSO_INVALID_OPTION, naming every unmet requirement
 */
export function checkRequirements(
  subject: string,
  requirements: readonly Requirement[],
  acceptSettings: readonly string[] = [],
): void {
  checkAcceptedNames(acceptSettings, listAcceptable(requirements));
  const unmet = requirements.filter(
    ({ setting, isMet, isEssential }) =>
      !isMet && (isEssential || !acceptSettings.includes(setting)),
  );
  if (unmet.length === 0) return;
  const acceptable = listAcceptable(unmet);
  const advice =
    acceptable.length === 0
      ? ""
      : `. If your service does not let you change ${acceptable.join(" or ")}, read about the risk in the backend's guide, and name the setting in acceptSettings`;
  throw invalidOption(
    `${subject} is not safe for numbers: ${unmet.map(describeUnmet).join("; ")}${advice}`,
  );
}

function listAcceptable(requirements: readonly Requirement[]): readonly string[] {
  const optional = requirements.filter(({ isEssential }) => !isEssential);
  return [...new Set(optional.map(({ setting }) => setting))];
}

function checkAcceptedNames(names: readonly string[], acceptable: readonly string[]): void {
  if (Array.isArray(names) && names.every((name) => acceptable.includes(name))) return;
  throw invalidOption(
    `acceptSettings is ${inspect(names).slice(0, 200)}, but must be an array of names from: ${acceptable.join(", ")}`,
  );
}

function describeUnmet({ setting, owner, value, expected }: Requirement): string {
  const name = owner === undefined ? setting : `${setting} of ${owner}`;
  return `${name} is ${value ?? "not reported"}, but must be ${expected}`;
}
