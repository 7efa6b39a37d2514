/** The Helm chart: what it refuses, and what it renders. `scripts/check-deploy.ts` has the rest. */

import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { render, renderUpgrade } from "../../support/processes/helm.ts";
import { isMissing } from "../../support/tools.ts";

const repository = new URL("../../../", import.meta.url);
const contentOf = (file: string): string => readFileSync(new URL(file, repository), "utf8");

test("the chart runs the image of this release", () => {
  const { version } = JSON.parse(contentOf("package.json"));
  expect(contentOf("deploy/helm/tsoracle/Chart.yaml")).toContain(`appVersion: "${version}"`);
});

describe.skipIf(isMissing("helm"))("the chart", () => {
  const tls = ["--set", "tls.enabled=true,tls.secretName=oracle-tls"];

  test("gives the nodes names before they are ready, and starts all at once", () => {
    const { text } = render(...tls);
    expect(text).toContain("publishNotReadyAddresses: true");
    expect(text).toContain("podManagementPolicy: Parallel");
    expect(text).toContain("enableServiceLinks: false");
    expect(text).toContain("secretName: oracle-tls");
  });

  test.each([
    ["a cluster without TLS", [], "set tls.enabled and tls.secretName"],
    ["TLS without a Secret", ["--set", "tls.enabled=true"], "tls.enabled needs tls.secretName"],
    [
      "a CA for clients that nothing would check",
      [...tls, "--set", "tls.clientCaSecretName=clients"],
      "tls.clientCaSecretName needs tls.enabled and tls.clientMtls",
    ],
    ["four nodes", [...tls, "--set", "replicas=4"], "replicas is 4, but must be 1, 3, 5 or 7"],
    ["an unknown driver", ["--set", "driver=etcd"], 'driver is "etcd"'],
    [
      "the Rust tsoracle image",
      [...tls, "--set", "image.repository=ghcr.io/prisma-risk/tsoracle"],
      "which is the Rust tsoracle image",
    ],
    [
      "too little time to stop",
      [...tls, "--set", "terminationGracePeriodSeconds=20"],
      "must be at least 21",
    ],
  ])("refuses %s", (_, args, message) => {
    expect(render(...args).error).toContain(message);
  });

  test("stops no pods whose nodes may still be members", async () => {
    const { error } = await renderUpgrade({ pods: 5 }, ...tls, "--set", "replicas=3");
    expect(error).toContain(
      "5 pods are running, and this upgrade would stop 2 whose nodes may still be voters. First run `tsoracle admin remove ID` for each node on oracle-3 and above",
    );
    // none: they were stopped for maintenance
    for (const pods of [0, 1, 3])
      expect((await renderUpgrade({ pods }, ...tls)).text).toContain("replicas: 3");
  });

  test("replaces a single node before others join it", async () => {
    const single = { pods: 1, driver: "file" } as const;
    const { error } = await renderUpgrade(single, ...tls, "--set", "replicas=3");
    expect(error).toContain("upgrade with replicas=1 first, and then with replicas=3");
    expect((await renderUpgrade(single, ...tls, "--set", "replicas=1")).text).toContain(
      "replicas: 1",
    );
  });

  test("mounts the clients' CA and the access rules, and exposes the HTTP API", () => {
    const { text } = render("--values", "deploy/helm/values/everything.yaml");
    for (const part of [
      "mountPath: /etc/tsoracle/client-ca",
      "secretName: clients",
      "mountPath: /etc/tsoracle/access",
      "secretName: tsoracle-access",
      'value: "0.0.0.0:8551"',
      "targetPort: http",
      "- port: http",
    ])
      expect(text).toContain(part);
  });

  test("brings the alert rules and the dashboard", () => {
    const { text } = render(...tls, "--set", "prometheusRule.enabled=true,dashboard.enabled=true");
    expect(text).toContain("alert: TsoracleNotServing");
    expect(text).toContain('grafana_dashboard: "1"');
  });

  test("takes a values file of the original", () => {
    const { text } = render("--values", "deploy/helm/values/from-rust.yaml");
    expect(text).toContain("replicas: 5");
    expect(text).toContain("oracle-4.oracle-peer.prod.svc.cluster.local:50551");
  });
});
