/**
 * Two optional methods of logs and drivers have both a current and a deprecated name, and a user's
 * object may implement either. If it implements both, both are called: a wrapper may override one
 * and inherit the other, and a member that either one reports would stop at the entry.
 */
import type { NodeId } from "./ids.ts";

type MemberCheck<Subject> = (subject: Subject) => readonly NodeId[];

interface FormatChecks {
  readonly membersWithoutFormat?: MemberCheck<number> | undefined;
  readonly notReading?: MemberCheck<number> | undefined;
}

interface ChannelChecks {
  readonly membersWithoutChannel?: MemberCheck<string> | undefined;
  readonly lacking?: MemberCheck<string> | undefined;
}

/** The format check of a log or driver, bound to it; `undefined` if it has none. */
export function bindFormatCheck(owner: FormatChecks): MemberCheck<number> | undefined {
  return combine(owner, owner.membersWithoutFormat, owner.notReading);
}

/** The channel check of a log, bound to it; `undefined` if it has none. */
export function bindChannelCheck(owner: ChannelChecks): MemberCheck<string> | undefined {
  return combine(owner, owner.membersWithoutChannel, owner.lacking);
}

function combine<Subject>(
  owner: object,
  current: MemberCheck<Subject> | undefined,
  deprecated: MemberCheck<Subject> | undefined,
): MemberCheck<Subject> | undefined {
  if (current === undefined || deprecated === undefined) {
    return (current ?? deprecated)?.bind(owner);
  }
  return (subject) => [
    ...new Set([...current.call(owner, subject), ...deprecated.call(owner, subject)]),
  ];
}
