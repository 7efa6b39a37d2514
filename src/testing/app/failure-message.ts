/** Describes a failure of `checkMachine`. */
import { messageOf } from "../../lib/base/errors.ts";
import { runDetached } from "../../lib/platform/context.ts";
import { FIRST, SECOND } from "../environment.ts";
import { Difference, dependsOnTimeZone, SHOWN_CHARACTERS, type Subject } from "./check-case.ts";
import { type Effect, listChanges, type Step, show } from "./replicas.ts";
import { formatPath } from "./search/case.ts";
import type { Failure } from "./search/search.ts";

/** The number of changes that a message lists for each command. */
const SHOWN_CHANGES = 5;

export async function createFailureError(
  { error, history, failed }: Failure,
  subject: Subject,
  seed: number,
  isDefined: boolean,
): Promise<Error> {
  const showsDates = failed.choices.some(({ jump }) => jump !== undefined);
  const lines = [
    messageOf(error),
    "",
    ...history.flatMap(({ step, effect }, index) => [
      `  ${index + 1}. ${formatStep(step, showsDates)}`,
      ...describeEffect(effect).map((line) => `     ${shorten(line)}`),
    ]),
    "",
    `To repeat this, pass { seed: ${seed}, path: "${formatPath(failed)}" } to checkMachine.`,
  ];
  if (await runDetached(() => dependsOnTimeZone(subject, failed))) {
    lines.push(
      `The machine depends on the time zone: it behaves differently in ${FIRST.timeZone} and ${SECOND.timeZone}. Use UTC methods such as getUTCFullYear(), or pass a timeZone to Intl.DateTimeFormat.`,
    );
  } else if (isDefined && error instanceof Difference) {
    lines.push(
      "Look for a variable of the process, such as a counter or a cache. A restart or a failover loses it, so keep its value in a table, or use tx.nextNumber.",
      "A command may use the clock and random values. { deterministic: false } allows those, but also hides such a variable, so rule that out first.",
    );
  }
  return new Error(lines.join("\n"), { cause: Object(error).cause });
}

function formatStep({ command, input, user, nowMs }: Step, showsDate: boolean): string {
  const caller = user === undefined ? "" : ` as ${user}`;
  const date = showsDate ? ` at ${new Date(nowMs).toISOString()}` : "";
  return `${command}(${show(input)})${caller}${date}`;
}

function describeEffect(effect: Effect): string[] {
  if (effect.status === "refused") return [`was refused: ${effect.reason}`];
  if (effect.status !== "returned") return [`failed: ${effect.reason}`];
  const changes = listChanges(effect);
  const lines = changes.slice(0, SHOWN_CHANGES);
  if (changes.length > SHOWN_CHANGES) lines.push(`and ${changes.length - SHOWN_CHANGES} more`);
  return [...lines, `returned ${effect.result}`];
}

function shorten(line: string): string {
  return line.length > SHOWN_CHARACTERS ? `${line.slice(0, SHOWN_CHARACTERS)}...` : line;
}
