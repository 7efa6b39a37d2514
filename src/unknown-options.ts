/**
 * Warnings about options and values that the library ignores. JavaScript callers have no compiler to
 * report a misspelled name, and an error would break programs that pass larger objects on purpose.
 */

/** An object whose keys are all options of `T`. The compiler rejects one that is incomplete. */
export type OptionNames<T> = Readonly<Record<keyof T, unknown>>;

type WarningCode =
  | "TSO_UNKNOWN_OPTION"
  | "TSO_UNDEFINED_CLAIM"
  | "TSO_UNDEFINED_PREFIX"
  | "TSO_STRING_PREFIX"
  | "TSO_ROW_SECURITY"
  | "TSO_POSTED_NOT_A_TIME"
  | "TSO_UNSUPPORTED_CLIENT"
  | "TSO_DATE_SUBCLASS"
  | "TSO_MACHINE_CHECK";

/** Bounds memory use and output if a program keeps passing objects with new keys. */
const WARNINGS_MAX = 100;
const emitted = new Set<string>();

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

/** Emits a process warning, unless this process has emitted the same message before. */
export function warnOnce(code: WarningCode, message: string): void {
  if (emitted.size >= WARNINGS_MAX || emitted.has(message)) return;
  emitted.add(message);
  process.emitWarning(message, { type: "TsoracleWarning", code });
}
