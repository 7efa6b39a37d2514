/** The errors of a membership change. Their exit codes say whether it may have taken effect. */
import { EXIT, ExitError } from "../../base/exit-codes.ts";
import type { Answer, RefusalKind } from "../../paxos/joining/messages.ts";

const MAY_HAVE_CHANGED = "the membership may have changed, or may still change";

/** Thrown when a change is not known to have completed. */
export class FailedChange extends ExitError {
  /** The message without the prefix that states whether the membership has changed. */
  readonly reason: string;

  constructor(reason: string, mayHaveChanged: boolean) {
    super(
      mayHaveChanged ? EXIT.unknown : EXIT.notApplied,
      `${mayHaveChanged ? MAY_HAVE_CHANGED : "nothing was changed"}: ${reason}`,
    );
    this.reason = reason;
  }
}

/** Thrown when the leader refuses a change. */
export class RefusedChange extends ExitError {
  readonly kind: RefusalKind;

  /** @param mayHaveChanged whether the outcome of an earlier attempt is unknown */
  constructor({ kind, detail }: Extract<Answer, { type: "refused" }>, mayHaveChanged: boolean) {
    super(
      mayHaveChanged ? EXIT.unknown : EXIT.notApplied,
      mayHaveChanged ? `${MAY_HAVE_CHANGED}; the retry was refused: ${detail}` : detail,
    );
    this.kind = kind;
  }
}
