/**
 * Warnings about options and values that the library ignores. JavaScript callers have no compiler to
 * report a misspelled name, and an error would break programs that pass larger objects on purpose.
 *
 * Some calls throw instead, because ignoring an option there could harm data: `postgresTable`, an
 * application's `connect`, `defineMachine`, `table` and its ranges, `startNode`, `start` of
 * `embedMachines`, `consume`, `PaxosNode.start` and its transport, `revert`, `correct`,
 * `restoreBackup` and `recoverHostLog`.
 */

import { warnOnce } from "./warn-once.ts";

/** An object whose keys are all options of `T`. The compiler rejects one that is incomplete. */
export type OptionNames<T> = Readonly<Record<keyof T, unknown>>;

/**
 * Emits one process warning for each name in `options` that is not in `known`.
 * @param owner The function or option that received `options`, for the message.
 */
export function warnOfUnknownOptions<T extends object>(
  owner: string,
  options: T | undefined,
  known: NoInfer<OptionNames<T>>,
): void {
  if (typeof options !== "object" || options === null) return;
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(known, name)) {
      warnOnce(
        "TSO_UNKNOWN_OPTION",
        `${owner} ignores the unknown option ${JSON.stringify(name.slice(0, 40))}; its options are ${Object.keys(known).join(", ")}`,
      );
    }
  }
}

/** Warns of `claim: undefined`, which is usually a misspelled property such as `order.ID`. */
export function warnOfUndefinedClaim(owner: string, options: { readonly claim?: unknown }): void {
  if (Object.hasOwn(options, "claim") && options.claim === undefined) {
    warnOnce(
      "TSO_UNDEFINED_CLAIM",
      `${owner} was given claim: undefined, so it allocates new values on every call; pass a string or omit the option`,
    );
  }
}
