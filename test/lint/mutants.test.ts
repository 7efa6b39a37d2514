import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { APP_MUTANTS } from "../mutants/app.ts";
import { ARCHIVE_MUTANTS } from "../mutants/archive.ts";
import { ENVELOPE_MUTANTS } from "../mutants/envelope.ts";
import { FAILOVER_MUTANTS } from "../mutants/failover.ts";
import { LEASE_MUTANTS } from "../mutants/leases.ts";
import { MEMBER_MUTANTS } from "../mutants/members.ts";
import { NODE_MUTANTS } from "../mutants/node.ts";
import { ORACLE_MUTANTS } from "../mutants/oracle.ts";
import { PROTOCOL_MUTANTS } from "../mutants/protocol.ts";
import { STACK_MUTANTS } from "../mutants/stack.ts";

describe("each mutant changes a text that stands in its file exactly once", () => {
  test.each([
    ...PROTOCOL_MUTANTS,
    ...MEMBER_MUTANTS,
    ...NODE_MUTANTS,
    ...ORACLE_MUTANTS,
    ...ENVELOPE_MUTANTS,
    ...STACK_MUTANTS,
    ...FAILOVER_MUTANTS,
    ...LEASE_MUTANTS,
    ...APP_MUTANTS,
    ...ARCHIVE_MUTANTS,
  ])("$name", ({ edits }) => {
    for (const { file, find, replace } of edits) {
      const source = readFileSync(new URL(`../../${file}`, import.meta.url), "utf8");
      expect(source.split(find)).toHaveLength(2);
      expect(replace).not.toBe(find);
    }
  });
});
