/**
 * Decides what a remote caller learns about an exception of a command or a query. Such code reads
 * the rows of all users, so any message that arises in it may quote them, even one of the library.
 *
 * It runs on the receiving node, because local callers need the full message, and the leader may
 * have an older release.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { FAILURE_WORDS as WORDS } from "../../lib/base/protocol-wording.ts";
import { VALUE_BYTES_MAX } from "../../machine/encoding/limits.ts";

/** The name of the command or query in which each error arose. */
const origins = new WeakMap<OracleError, string>();

const PREFIX = new RegExp(`^(\\S+ ${WORDS.rolledBack}|(?:query )?\\S+ ${WORDS.failed}): `);
const UNIQUE_VIOLATION = new RegExp(
  `^(${WORDS.uniqueIndex} [\\w$]+ of table [\\w$]+) ${WORDS.duplicate} `,
);
const UNEXPLAINED = "the reason is in the log of the node that ran it";

/**
 * The reasons that a remote caller may learn. A stored failure has only a code and a message, and a
 * leader of another release may have written it, so they are recognised by their wording. A group
 * may capture only a name or a limit.
 */
const REASONS: readonly (readonly [pattern: RegExp, reason: string])[] = [
  [new RegExp(`^${WORDS.stopped} (\\d+) ms`), "it was stopped after running for $1 ms"],
  [
    new RegExp(`^the token .* ${WORDS.damagedToken} `, "s"),
    "the page token is damaged, or belongs to another range",
  ],
  [new RegExp(`^${WORDS.bound} `), "a bound of a range has another type than the stored values"],
  [new RegExp(`^${WORDS.key} `), "a key or an indexed field has an unsupported type or length"],
  [
    new RegExp(`^(index [\\w$]+ of table [\\w$]+ (?:${WORDS.notBuilt}|${WORDS.unbuildable}))`),
    "$1",
  ],
  [
    new RegExp(`^(table [\\w$]+ of machine [\\w-]+) ${WORDS.otherVersion} `),
    "$1 is not migrated to this node's version yet",
  ],
  [
    new RegExp(`^[^:]* bytes ${WORDS.encodedSize}, `),
    `a row or the result is larger than ${VALUE_BYTES_MAX} bytes`,
  ],
  [new RegExp(`^${WORDS.stateFull} `), "it would grow the state beyond maxStateBytes"],
  [new RegExp(`^its \\d+ ${WORDS.largeWrites} `), "its writes need too much memory"],
  [
    new RegExp(`^sequence ".*" ${WORDS.sequenceRefused}: `, "s"),
    "a sequence has refused to allocate a number",
  ],
];

/** Records that `error` arose while the command or query `name` was running, and returns it. */
export function markRaisedIn(name: string, error: OracleError): OracleError {
  origins.set(error, name);
  return error;
}

/** Whether `error` arose while a command or a query was running. */
export function isRaisedInCode(error: OracleError): boolean {
  return origins.has(error);
}

/**
 * Returns the error that a remote caller receives. It has the same code. It is `error` itself for
 * the application's own refusal, and for an error that arose outside of commands and queries.
 */
export function conceal(error: OracleError): OracleError {
  const { code, detail, refusal } = error;
  const name = origins.get(error);
  if (name === undefined && code !== "TSO_COMMAND_FAILED") return error;
  if (code !== "TSO_COMMAND_REFUSED") {
    return new OracleError(code, `${name ?? "the call"} failed: ${findReason(error)}`);
  }
  const index = UNIQUE_VIOLATION.exec(detail)?.[1];
  if (index === undefined) return error;
  return new OracleError(code, `${index} already has a row with these values`, { refusal });
}

function findReason({ detail, cause }: OracleError): string {
  const message = detail.replace(PREFIX, "");
  for (const [pattern, reason] of REASONS) {
    const found = pattern.exec(message);
    if (found !== null) return reason.replace("$1", () => found[1] ?? "");
  }
  const isStopped = cause instanceof OracleError && cause.code === "TSO_DEADLINE";
  return isStopped ? "it was stopped at its time limit" : UNEXPLAINED;
}
