import { inThisRelease, shareClass } from "./copies.ts";

export type Details = Readonly<Record<string, unknown>>;

/**
 * Indicates a bug in this package or corrupt state, and stops the node. `claim` describes the
 * invariant that was violated.
 */
export class InvariantViolation extends Error {
  static {
    shareClass(InvariantViolation, inThisRelease("InvariantViolation"));
  }

  override readonly name = "InvariantViolation";
  readonly claim: string;
  readonly details: Details;

  constructor(claim: string, details: Details = {}, options?: ErrorOptions) {
    super(`does not hold: ${claim} ${describe(details)}`.trimEnd(), options);
    this.claim = claim;
    this.details = details;
  }
}

/**
 * Throws an InvariantViolation if `condition` is false. In hot paths, write the `if` and the
 * `throw` instead, so that `details` are only built for a failure.
 */
export function invariant(condition: boolean, claim: string, details?: Details): asserts condition {
  if (!condition) throw new InvariantViolation(claim, details);
}

/** The `default:` of a switch over a union. It compiles only if every case is handled. */
export function unreachable(value: never): never {
  throw new InvariantViolation("every case is handled", { value });
}

/** Must not throw, because that would hide the violation. */
function describe(details: Details): string {
  if (Object.keys(details).length === 0) return "";
  try {
    return JSON.stringify(details, (_, value) => (typeof value === "bigint" ? `${value}` : value));
  } catch {
    // a circular structure, or a `toJSON` that throws
    return `{${Object.keys(details).join(", ")}}`;
  }
}
