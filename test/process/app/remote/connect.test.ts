/** `connect` against application nodes that are separate processes. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { fileURLToPath } from "node:url";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import {
  checkEffects,
  createExposingCluster,
  listRefused,
  readNumbers,
  startCalls,
} from "../../../support/processes/exposing-cluster.ts";
import { logLines, Processes } from "../../../support/processes/server-process.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { readPem } from "../../../support/tls-fixtures.ts";
import { until } from "../../../support/until.ts";

const locate = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const CALLER = locate("support/processes/programs/remote-caller.ts");

const processes = new Processes();
afterEach(() => processes.end());

async function createCluster(size: number, options?: Record<string, object>) {
  const cluster = await createExposingCluster(processes, size, options);
  onTestFinished(cluster.close);
  return cluster;
}

test("each resolved call is applied once, and no refused call is, while nodes are killed", async () => {
  // Restarted nodes read the sessions from snapshots.
  const { nodes, start, open } = await createCluster(3, { core: { snapshotEntries: 100 } });
  await Promise.all([0, 1, 2].map((index) => start(index)));
  const patient = startCalls(open(), "patient");
  const hasty = startCalls(open({ deadlineMs: 500 }), "hasty");
  const prng = createPrng(Number(process.env["SEED"] ?? 1));
  const first = prng.below(3);
  for (const victims of [...nightlyOnly([0], [1], [prng.below(3)]), [2], [0, 1]]) {
    await Promise.all([patient.progress(), hasty.progress()]);
    const indexes = victims.map((each) => (first + each) % 3);
    const refused = listRefused(hasty).length;
    await Promise.all(indexes.map((index) => nodes[index]?.kill()));
    if (indexes.length === 1) await patient.progress();
    else await until("a call is refused", () => listRefused(hasty)[refused]);
    await Promise.all(indexes.map((index) => start(index)));
  }
  await Promise.all([patient.progress(), hasty.progress()]);
  await Promise.all([patient.stop(), hasty.stop()]);

  expect([...patient.failed]).toEqual([]);
  await checkEffects(open(), [patient, hasty]);
});

test.each([0, ...nightlyOnly(100)])(
  "a graceful rolling restart fails no call, with a reuse time of %i ms",
  async (reuseConfirmationMs) => {
    const { nodes, start, open } = await createCluster(3, { oracle: { reuseConfirmationMs } });
    await Promise.all([0, 1, 2].map((index) => start(index)));
    const calls = startCalls(open(), "order");
    for (const index of [0, 1, 2]) {
      await calls.progress();
      expect(await nodes[index]?.stop()).toMatchObject({ code: 0 });
      await start(index);
    }
    await calls.progress();
    await calls.stop();
    expect([...calls.failed]).toEqual([]);
    expect(await readNumbers(open())).toEqual(calls.resolved);
  },
);

test("over TLS, commands and queries see the user of the token", async () => {
  const read = (name: string) => readPem(name).toString();
  const shop = createToken();
  const auditor = createToken();
  const { start, open } = await createCluster(1, {
    oracle: { tls: { cert: read("server.pem"), key: read("server.key") } },
    access: {
      shop: { tokens: [shop.hash], call: { ledger: true } },
      auditor: { tokens: [auditor.hash], call: { ledger: ["list", "findUser"] } },
    },
  });
  await start(0);
  const openAs = (token?: string) => open({ tls: { ca: read("authority.pem") }, token });
  expect(await openAs(shop.token).machines.ledger.identify()).toBe("shop");
  expect(await openAs(auditor.token).queries.ledger.findUser()).toBe("auditor");
  for (const [token, code] of [
    [auditor.token, "TSO_DENIED"],
    [createToken().token, "TSO_UNAUTHENTICATED"],
    [undefined, "TSO_UNAUTHENTICATED"],
  ]) {
    await expect(openAs(token).machines.ledger.issue("a")).rejects.toMatchObject({ code });
  }
  expect(await openAs(auditor.token).queries.ledger.list(1)).toEqual([]);
});

test("a call keeps its process alive while it backs off, and an idle client does not", async () => {
  const { endpoints, start } = await createCluster(1);
  const callers = ["command", "query"].map((kind) =>
    processes.start([endpoints.join(), kind, "60000"], { script: CALLER }),
  );
  for (const caller of callers) {
    await caller.until("it had failed three times", () => logLines(caller.stderr)[2]);
  }
  await start(0);
  // A timer for the deadline that outlived its call would hold the process for longer than this.
  await expect.poll(() => callers.every(({ isOver }) => isOver)).toBe(true);
  expect(await Promise.all(callers.map(({ ended }) => ended))).toMatchObject([
    { code: 0, stdout: "1" },
    { code: 0, stdout: "[]" },
  ]);
});

test("a call keeps its process alive while it connects, until its deadline", async () => {
  const silent = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void silent.close());
  const endpoint = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const callers = ["command", "query"].map((kind) =>
    processes.run([endpoint, kind, "500"], { script: CALLER }),
  );
  expect(await Promise.all(callers)).toMatchObject([
    { code: 0, stdout: '"TSO_DEADLINE"' },
    { code: 0, stdout: '"TSO_NO_LEADER"' },
  ]);
});
