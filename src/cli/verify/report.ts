/** Formats the output of `tsoracle verify`. */
import { counted } from "../../lib/platform/format.ts";
import type { Finding } from "./rules/history.ts";

const RESULTS: Readonly<Record<Finding["result"], string>> = {
  holds: "ok",
  broken: "BROKEN",
  unchecked: "unchecked",
  absent: "-",
};

/** Returns one line per guarantee. A broken one shows its first violation; JSON output has more. */
export function findingLines(findings: readonly Finding[]): readonly string[] {
  return findings.map(({ name, result, evidence, violations }) => {
    const [first, ...others] = violations;
    const more = others.length === 0 ? "" : ` (and more: --json shows them)`;
    const text = first === undefined ? evidence : `${first}${more}`;
    return `${RESULTS[result].padEnd(9)}  ${name.padEnd(9)}  ${text}`;
  });
}

/** Summarises the findings so far. */
export function progressLine(findings: readonly Finding[], calls: number): string {
  const broken = findings.filter(({ result }) => result === "broken").map(({ name }) => name);
  const result = broken.length === 0 ? "nothing is broken" : `BROKEN: ${broken.join(", ")}`;
  return `${counted(calls, "call")} so far, ${result}`;
}
