import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { isMissing } from "../support/tools.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

test.skipIf(isMissing("etcd"))(
  "on-etcd: callers continue while a server and a member are killed",
  async () => {
    const args = ["--import", "tsx", "examples/on-etcd.ts"];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
    const served = /^ {2}server ([12]) is the leader; the longest wait for a timestamp was \d+ ms$/;
    const [head, first = "", killed, second = "", member, third, ...rest] = stdout.split("\n");
    const [, before] = served.exec(first) ?? [];
    const [, after] = served.exec(second) ?? [];
    expect([before, after].toSorted()).toEqual(["1", "2"]);
    expect([head, killed, member]).toEqual([
      "three etcd members, two processes of `tsoracle serve etcd`, and 20 callers:",
      `server ${before} is killed with SIGKILL:`,
      "an etcd member is killed with SIGKILL:",
    ]);
    expect(third).toMatch(served);
    expect(rest).toEqual([
      expect.stringMatching(
        /^order numbers 0 to \d{4,}: 0 duplicates, \d+ missing; \d+ requests had an unknown outcome$/,
      ),
      "",
    ]);
  },
);
