import { expect, test } from "vitest";
import {
  LogStatus,
  MachineStatus,
  StatusResponse,
} from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import { concealExceptions } from "../../../src/server/rpc/concealed-status.ts";

const EMPTY = new Uint8Array();
const problem = "any wording: SECRET: a second\nline with a SECRET";

test.each([
  ["by its code", [{ code: "migration-failed", problem }]],
  ["if the log reports no codes", undefined],
] as const)("a migration's exception is concealed %s", (_, coded) => {
  const problems = [problem];
  const machines = [{ ...MachineStatus.decode(EMPTY), problems }];
  const log = { ...LogStatus.decode(EMPTY), problems, machines };
  const concealed = concealExceptions({ ...StatusResponse.decode(EMPTY), log }, coded).log;
  for (const [text] of [concealed?.problems ?? [], concealed?.machines[0]?.problems ?? []]) {
    expect(text).toContain("any wording");
    expect(text).not.toContain("SECRET");
  }
});
