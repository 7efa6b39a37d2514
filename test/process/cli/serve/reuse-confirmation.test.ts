/** `--reuse-confirmation` on a single server, and on servers that share a store. */
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { EtcdCluster } from "../../../support/etcd/etcd-cluster.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { PostgresServer } from "../../../support/postgres/postgres-server.ts";
import { reservePorts } from "../../../support/processes/ports.ts";
import { type Ended, Processes } from "../../../support/processes/server-process.ts";
import { isMissing } from "../../../support/tools.ts";

const REUSE = ["--reuse-confirmation", "100ms"];

const processes = new Processes();
afterEach(() => processes.end());

test("a single server ignores the option", async () => {
  const server = await processes.serve(processes.directory(), REUSE);
  await trackProgress([server.address])();
  expect(await readStatus(server.address)).toMatch(/^ok(?!.*reuse)/s);
});

for (const kind of ["postgres", "etcd"] as const) {
  test.skipIf(isMissing(kind))(`each leader on ${kind} stores its own time`, async () => {
    const store = await startStore(kind);
    const [plainEndpoint = "", endpoint = ""] = await reserveAddresses(2);
    const serve = ["serve", kind, ...store, `--${kind}-lease`, "60s", "--listen"];
    const expectProgress = trackProgress([plainEndpoint, endpoint]);
    const plain = processes.start([...serve, plainEndpoint, "--init"]);
    await plain.leading();

    const reusing = processes.start([...serve, endpoint, ...REUSE]);
    await reusing.serving();
    await expectProgress();
    expectSuccess(await plain.stop());
    expect(await reusing.logged("reuse-stored")).toMatchObject({ reuseMs: 100 });
    await expectProgress();
    await expect.poll(() => readStatus(endpoint)).toContain("reuses confirmations: 100 ms");
    const backup = join(processes.directory(), "backup");
    await expectCommands(
      ["backup", backup, "--endpoints", endpoint],
      ["import", backup, "--skip=0", "--data-dir", processes.directory()],
    );
    expectSuccess(await reusing.stop());

    const file = join(processes.directory(), "export");
    await expectCommands(
      ["doctor", ...store],
      ["export", file, ...store],
      ["import", file, "--nothing-is-missing", ...store],
      ["import", file, "--nothing-is-missing", "--data-dir", processes.directory()],
    );

    const lowering = processes.start([...serve, endpoint]);
    expect(await lowering.logged("reuse-stored")).toMatchObject({ reuseMs: 0 });
    await expectProgress();
    expectSuccess(await lowering.stop());
  });
}

/** Returns the flags that select the store. */
async function startStore(kind: "postgres" | "etcd"): Promise<readonly string[]> {
  const store = await (kind === "etcd"
    ? EtcdCluster.start({ members: 1 })
    : PostgresServer.start());
  onTestFinished(() => store.close());
  return store instanceof EtcdCluster
    ? ["--etcd-endpoints", store.endpoints.join()]
    : ["--postgres-url", store.url];
}

async function reserveAddresses(count: number): Promise<readonly string[]> {
  return (await reservePorts(count)).map((port) => `127.0.0.1:${port}`);
}

/** Returns a function that checks that timestamps and a sequence continue from its previous call. */
function trackProgress(endpoints: readonly string[]): () => Promise<void> {
  let last = 0n;
  let next = 0n;
  return async () => {
    await using client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
    const timestamp = await client.getTs();
    expect(timestamp).toBeGreaterThan(last);
    last = timestamp;
    const block = await client.getSeq("invoices", 1, { claim: `order-${next}` });
    expect(block.start).toBe(next++);
  };
}

async function readStatus(endpoint: string): Promise<string> {
  return (await runInProcess(["status", "--endpoints", endpoint])).stdout;
}

async function expectCommands(...commands: readonly (readonly string[])[]): Promise<void> {
  for (const args of commands) expectSuccess(await runInProcess(args));
}

function expectSuccess({ code, stdout, stderr }: Ended): void {
  expect(code, stdout + stderr).toBe(0);
}
