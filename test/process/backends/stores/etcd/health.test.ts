/** What callers and operators learn from a server whose etcd is full or gone. */
import { afterAll, expect, test } from "vitest";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { reservePorts } from "../../../../support/processes/ports.ts";
import { Processes } from "../../../../support/processes/server-process.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

const processes = new Processes();
afterAll(() => processes.end());

test.skipIf(isMissing("etcd"))(
  "a server reports an etcd that is full or gone, and resumes without a gap",
  async () => {
    const etcd = await EtcdCluster.start({ members: 1 });
    try {
      const [member] = etcd.members;
      const [listen, port] = await reservePorts(2);
      const server = processes.start(
        [
          ...[
            "serve",
            "etcd",
            "--init",
            "--listen",
            `127.0.0.1:${listen}`,
            "--etcd-endpoints",
            `${member?.endpoint}`,
          ],
          ...["--metrics-listen", `127.0.0.1:${port}`],
        ],
        { env: { TSORACLE_NO_METRICS: "false" } },
      );
      const endpoints = ["--endpoints", await server.leading()];
      const next = (timeout: string) =>
        processes.run(["seq", "next", "invoices", ...endpoints, "--timeout", timeout]);
      const get = async (path: string) => {
        const response = await fetch(`http://127.0.0.1:${port}${path}`);
        return `${response.status} ${await response.text()}`;
      };
      const untilReadiness = (pattern: RegExp) =>
        until(
          `/readyz matches ${pattern}`,
          async () => pattern.test(await get("/readyz")) || undefined,
          100,
        );
      /** etcd's JSON gateway raises and clears the alarm that a full quota raises. */
      const setAlarm = async (action: "ACTIVATE" | "DEACTIVATE") => {
        const body = JSON.stringify({ action, memberID: "1", alarm: "NOSPACE" });
        const url = `http://${member?.endpoint}/v3/maintenance/alarm`;
        expect((await fetch(url, { method: "POST", body })).status).toBe(200);
      };
      expect(await next("60s")).toMatchObject({ code: 0, stdout: "0\n" });

      await setAlarm("ACTIVATE");
      await untilReadiness(/^503 .*cannot use the store: .*space exceeded/);
      const [refused, status] = await Promise.all([
        next("8s"),
        processes.run(["status", ...endpoints, "--timeout", "60s"]),
      ]);
      expect(refused.stderr).toMatch(/cannot use the store: .*space exceeded/);
      expect(status).toMatchObject({
        code: 1,
        stdout: expect.stringMatching(/^down: .*space exceeded/),
      });
      const metrics = await get("/metrics");
      expect(metrics).toMatch(/^tsoracle_serving 0$/m);
      expect(metrics).toMatch(/^tsoracle_store_error_info\{.*space exceeded.*\} 1$/m);
      await setAlarm("DEACTIVATE");
      await untilReadiness(/^200 /);

      await member?.kill();
      await untilReadiness(/^503 .*cannot use the store: .*ECONNREFUSED/);
      await member?.start();
      expect(await next("60s")).toMatchObject({ code: 0, stdout: "1\n" });
    } finally {
      await processes.end();
      await etcd.close();
    }
  },
);
