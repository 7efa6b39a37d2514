/**
 * Every user may read the status. The exception of a migration or a consumer may quote any row, so
 * only a user who may read all tables sees it.
 */
import type { StatusResponse } from "../../gen/tsoracle/node/v1/node.ts";

const CONCEALED = "(the reason is shown only to a user with the right admin)";
const FAILED_MIGRATION = /(?<=because the migration to version \d+ failed: ).*/s;

export function concealExceptions(status: StatusResponse): StatusResponse {
  const { log, findings } = status;
  if (log === undefined) return status;
  // A short message can be the beginning of a longer one.
  const errors = log.machines
    .flatMap(({ consumers }) => consumers.flatMap(({ error }) => error || []))
    .sort((a, b) => b.length - a.length);
  const concealProblem = (problem: string): string =>
    errors
      .reduce((text, error) => text.replaceAll(`: ${error}`, `: ${CONCEALED}`), problem)
      .replace(FAILED_MIGRATION, CONCEALED);
  const items = (findings?.items ?? []).map((each) => ({
    ...each,
    problem: concealProblem(each.problem),
  }));
  return {
    ...status,
    findings: { items },
    log: {
      ...log,
      problems: log.problems.map(concealProblem),
      machines: log.machines.map((machine) => ({
        ...machine,
        problems: machine.problems.map(concealProblem),
        consumers: machine.consumers.map((each) => ({ ...each, error: each.error && CONCEALED })),
      })),
    },
  };
}
