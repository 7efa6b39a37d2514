/** Every user may read the status, but the application's exceptions in it may quote any row. */
import { afterAll, expect, onTestFinished, test } from "vitest";
import { defineMachine, type Machines, startNode, table } from "../../../../src/app/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createToken } from "../../../../src/server/access/rules.ts";
import type { OracleServer } from "../../../../src/server/index.ts";
import { serveMonitoring } from "../../../../src/server/monitoring/index.ts";
import { MONITORING_ROUTES } from "../../../../src/server/monitoring/routes.ts";
import { runInProcess } from "../../../support/in-process.ts";
import { Processes } from "../../../support/processes/server-process.ts";

const SECRET = "ada@example.com";
const common = { state: { phones: table<string, string>() }, feed: { retentionBytes: 1_000_000 } };
const crm = defineMachine({
  ...common,
  commands: { add: ({ phones }) => void phones.set("first", SECRET) },
});
const next = defineMachine({
  ...common,
  version: 2,
  previous: crm,
  migrate({ phones }) {
    throw new Error(`cannot convert ${phones.get("first")}`);
  },
  commands: {},
});

const processes = new Processes();
afterAll(() => processes.end());

const operator = createToken();
const tenant = createToken();

test("only an administrator sees the exception of a consumer or a migration", async () => {
  const directory = processes.directory();
  {
    await using node = await start(directory, { crm }, true);
    const handle = () => Promise.reject(new Error(`cannot dial ${SECRET}`));
    node.consume("crm", "mail", handle, { from: "now" });
    await node.machines.crm.add();
    await expectConcealed(node, "consumer mail of machine crm cannot");
  }
  await using node = await start(directory, { crm: next }, false);
  await expectConcealed(node, "the migration to version 2 failed");
});

function start<M extends Machines>(directory: string, machines: M, init: boolean) {
  const access = {
    operator: { tokens: [operator.hash], admin: true },
    tenant: { tokens: [tenant.hash], timestamps: true },
  };
  const oracle = { listen: "127.0.0.1:0" };
  return startNode({ directory, machines, init, access, oracle, logger: silentLogger });
}

async function expectConcealed(
  { server }: { readonly server: OracleServer },
  problem: string,
): Promise<void> {
  const readStatus = async (token: string): Promise<string> => {
    const args = ["status", "--json", "--endpoints", `${server.address}`];
    return (await runInProcess(args, { env: { TSORACLE_TOKEN: token } })).stdout;
  };
  await expect.poll(() => readStatus(operator.token), { timeout: 20_000 }).toContain(problem);
  expect(await readStatus(operator.token)).toContain(SECRET);
  const seen = await readStatus(tenant.token);
  expect(seen).toContain(problem);
  expect(seen).not.toContain(SECRET);

  const port = await serveMonitoring({ server, listen: "127.0.0.1:0" });
  onTestFinished(() => port.close());
  const read = async (path: string) => (await fetch(`http://${port.address}${path}`)).text();
  expect(await read("/status.json")).toContain(problem);
  for (const path of Object.keys(MONITORING_ROUTES)) {
    expect(await read(path), path).not.toContain(SECRET);
  }
}
