/** Follows "Recover an application" on three processes that have the chart's environment. */
import { execFileSync } from "node:child_process";
import { rmSync } from "node:fs";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { parse } from "yaml";
import type { ledger } from "../../../examples/invoicing/service.ts";
import { connect } from "../../../src/client/index.ts";
import { findCommands, readFile } from "../../support/manual.ts";
import { Pods } from "../../support/processes/pods.ts";
import { Processes, type Running } from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";

const ALL = [0, 1, 2];
const PAGE = readFile("docs/operations/application-recovery.md").replace(/\\\n +/g, "");
const { spec } = parse(readFile("examples/recovery-pod.yaml"));

const processes = new Processes();
let pods: Pods;
let containers: Running[];
/** The page's commands that have not run yet. */
let commands: string[];

beforeEach(async () => {
  pods = await Pods.open();
  pods.runExample();
  commands = findCommands(PAGE).filter((line) => /^kubectl (?!cp)/.test(line));
  startPods();
  await pods.initialise(3);
  await waitUntilReady(ALL);
});
afterEach(() => Promise.all([pods.end(), processes.end()]));

function startPods(): void {
  containers = ALL.map((pod) => pods.start(pod, 3));
}

async function waitUntilReady(ready: readonly number[]): Promise<void> {
  for (const pod of ready) await expect.poll(() => pods.readiness(pod)).toMatch(/^200/);
}

async function issue(pod: number, order: number): Promise<unknown> {
  await using app = connect<{ ledger: typeof ledger }>(pods.clientOptionsOf(pod));
  const input = { tenant: "acme", order: `order-${order}`, customer: "ada", cents: 1 };
  return (await app.machines.ledger.issue(input, { claim: input.order })).number;
}

async function waitUntilArchived(pod: number, invoices: number): Promise<void> {
  const args = ["tables", "export", "ledger", "invoices", "--archive", pods.archiveOf(pod)];
  await expect
    .poll(async () => (await processes.run(args)).stdout.split("\n").length - 1)
    .toBe(invoices);
}

/** Maps a path in the page's recovery pod to the directory of the claim that is mounted there. */
function resolveMount(word: string): string {
  for (const { name, mountPath } of spec.containers[0].volumeMounts) {
    const { persistentVolumeClaim } = spec.volumes.find(
      (each: { name: string }) => each.name === name,
    );
    if (word.startsWith(mountPath)) {
      return word.replace(mountPath, pods.pathOfClaim(persistentVolumeClaim.claimName));
    }
  }
  return word;
}

/** Does what Kubernetes would do for the page's commands, through the next that contains `part`. */
async function followThrough(part: string) {
  for (;;) {
    const command = commands.shift() ?? expect.fail(`the page has no command with ${part}`);
    const result = await runKubectl(command);
    if (command.includes(part)) return result;
    expect(result?.code ?? 0, result?.stderr).toBe(0);
  }
}

async function runKubectl(command: string) {
  const [outer = "", inner = ""] = command.replace(" < next.csv", "").split(" -- ");
  const [program = "", ...args] = inner.split(" ").map(resolveMount);
  if (outer.endsWith("--replicas=0")) await Promise.all(containers.map((each) => each.stop()));
  if (outer.endsWith("--replicas=3")) startPods();
  for (const claim of /delete pvc (.*)/.exec(outer)?.[1]?.split(" ") ?? []) {
    rmSync(pods.pathOfClaim(claim), { recursive: true, force: true });
  }
  if (outer.endsWith("exec tsoracle-0")) return pods.exec(3, ...args);
  // The operator's records lack the invoices, so only the archives can prevent a repeated number.
  const wrapper = ["sh", "-c", 'printf "key,next\\nother,1\\n" | "$0" "$@"'];
  if (program === "tsoracle") return processes.run([...args, "--allow-unlisted-keys"], { wrapper });
  if (program !== "") execFileSync(program, args);
  return undefined;
}

/** Issues invoices 1 to 3, of which pod 0 misses the last two. */
async function issueWhileOneIsDown(): Promise<void> {
  await issue(0, 1);
  await waitUntilArchived(0, 1);
  await containers[0]?.stop();
  for (const order of [2, 3]) await issue(2, order);
  await waitUntilArchived(2, 3);
}

async function restartAndCheck(learners: readonly number[]): Promise<void> {
  await followThrough("--replicas=3");
  await waitUntilReady(ALL);
  expect((await followThrough("admin members"))?.stdout).toContain("learner");
  commands = commands.map((line) =>
    line.replace(/(?<=promote )\d/, (id) => `${learners[Number(id) - 2]}`),
  );
  expect(await followThrough(`promote ${learners[1]}`)).toMatchObject({ code: 0 });
  for (const order of [4, 3, 2, 1]) expect(await issue(order % 3, order)).toBe(order);
  for (const pod of ALL) await waitUntilArchived(pod, 4);
  expect((await followThrough("status"))?.stdout).toMatch(/^ok/);
  expect(commands).toEqual([]);
}

describe.skipIf(isMissing("helm"))(
  "no archived invoice is lost, and no number repeats",
  { timeout: 300_000 },
  () => {
    test("after the loss of all data volumes", async () => {
      await issueWhileOneIsDown();
      for (const pod of ALL) await pods.loseVolume(pod);
      startPods();
      for (const pod of ALL) {
        await expect.poll(() => pods.readiness(pod)).toMatch(/^503.*tsoracle import/);
      }
      expect((await followThrough("tsoracle recover"))?.stderr).toContain("nothing to recover");
      expect(await followThrough("tsoracle import")).toMatchObject({ code: 0 });
      await restartAndCheck([2, 3]);
    });

    test("after the restore of one data volume, while the other pods serve", async () => {
      await issueWhileOneIsDown();
      await pods.loseVolume(0);
      const paths = ["--archive", pods.archiveOf(0), "--data-dir", resolveMount("/data")];
      expect(await processes.run(["import", ...paths, "--skip", "1"])).toMatchObject({ code: 0 });
      expect(await pods.start(0, 3).ended).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("tsoracle admin replace"),
      });
      expect(await issue(1, 4)).toBe(4);

      await pods.loseVolume(0);
      pods.start(0, 3);
      await expect.poll(() => pods.readiness(0)).toContain("admin replace");
      expect(await pods.exec(3, "admin", "replace", "1", "4")).toMatchObject({ code: 0 });
      await waitUntilReady(ALL);
      for (const order of [2, 5]) expect(await issue(0, order)).toBe(order);
      await waitUntilArchived(0, 5);
    });

    test("after the loss of two data volumes, if the third is current", async () => {
      for (const order of [1, 2, 3]) await issue(0, order);
      for (const pod of ALL) await waitUntilArchived(pod, 3);
      for (const pod of [1, 2]) await pods.loseVolume(pod);
      const { stdout, stderr } = (await followThrough("tsoracle recover")) ?? {};
      expect(stdout, stderr).toMatch(/only member.*last applied command of machine ledger: issue/s);
      commands.splice(0, commands.indexOf("kubectl delete pod recovery"));
      await restartAndCheck([4, 5]);
    });
  },
);
