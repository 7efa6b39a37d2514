/** Records which command was running when a user's code threw. */

import { messageOf } from "../../lib/base/errors.ts";
import { Violation } from "./observed.ts";

/** `simulateMachine` removes this wrapper, so that its failure's `cause` is the user's own error. */
export class CommandFailure extends Error {
  readonly during: string;

  constructor(during: string, cause: unknown) {
    super(messageOf(cause), { cause });
    this.during = during;
  }
}

/** @throws CommandFailure, or a Violation, which already names its command */
export function runCommand<T>(describe: () => string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (error instanceof Violation || error instanceof CommandFailure) throw error;
    throw new CommandFailure(describe(), error);
  }
}
