/** The Helm chart: what it refuses, and what it renders. `check-deploy.ts` has the rest. */

import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { readInitCommand, render, renderUpgrade } from "../../support/processes/helm.ts";
import { isMissing } from "../../support/tools.ts";

const repository = new URL("../../../", import.meta.url);
const contentOf = (file: string): string => readFileSync(new URL(file, repository), "utf8");

test("the chart runs the image of this release", () => {
  const { version } = JSON.parse(contentOf("package.json"));
  expect(contentOf("deploy/helm/tsoracle/Chart.yaml")).toContain(`appVersion: "${version}"`);
});

describe.skipIf(isMissing("helm"))("the chart", () => {
  const tls = ["--set", "tls.enabled=true,tls.secretName=oracle-tls,access.secretName=rules"];
  const example = ["--values", "examples/invoicing/values.yaml"];
  const single = ["--values", "deploy/helm/values/single-node.yaml"];
  const postgres = ["--values", "deploy/helm/values/postgres.yaml"];

  test("gives the nodes names before they are ready, and starts them in parallel", () => {
    const { text } = render(...tls);
    expect(text).toContain("publishNotReadyAddresses: true");
    expect(text).toContain("podManagementPolicy: Parallel");
    expect(text).toContain("enableServiceLinks: false");
    expect(text).toContain("secretName: oracle-tls");
  });

  test.each([
    ["a cluster", tls, 3],
    ["a single server", single, 2],
    ["servers on PostgreSQL", postgres, 2],
  ])("keeps a service mesh from repeating the gRPC calls of %s", (_, values, count) => {
    const protocols = parseAllDocuments(render(...values).text)
      .map((document) => document.toJS())
      .filter((object) => object?.kind === "Service")
      .flatMap(({ spec }) => spec.ports)
      .filter(({ targetPort }) => targetPort === "tso" || targetPort === "peer")
      .map(({ appProtocol }) => appProtocol);
    expect(protocols).toEqual(Array(count).fill("tcp"));
  });

  test("initialises the directory that extraEnv selects", () => {
    const variable = ["--set", "extraEnv[0].name=TSORACLE_DATA_DIR,extraEnv[0].value=/data/a"];
    expect(readInitCommand(...tls, ...variable).at(-1)).toBe("/data/a");
  });

  test.each([
    ["a cluster without TLS", [], "set tls.enabled and tls.secretName"],
    ["TLS without a Secret", ["--set", "tls.enabled=true"], "tls.enabled needs tls.secretName"],
    [
      "a CA for clients that nothing would check",
      [...tls, "--set", "tls.clientCaSecretName=clients"],
      "tls.clientCaSecretName needs tls.enabled and tls.clientMtls",
    ],
    [
      "client certificates that could join the cluster",
      [...tls, "--set", "tls.clientMtls=true"],
      "tls.clientMtls needs tls.clientCaSecretName",
    ],
    [
      "the nodes' Secret as the CA for clients",
      [...tls, "--set", "tls.clientMtls=true,tls.clientCaSecretName=oracle-tls"],
      "a Secret other than tls.secretName",
    ],
    [
      "a waiver as a string",
      [...tls, "--set-string", "access.allowUnauthenticatedCalls=false"],
      "allowUnauthenticatedCalls",
    ],
    ["four nodes", [...tls, "--set", "replicas=4"], "replicas is 4, but must be 1, 3, 5 or 7"],
    [
      "client certificates without TLS",
      ["--set", "driver=file,tls.clientMtls=true"],
      "tls.clientMtls needs tls.enabled",
    ],
    ["a misspelt value", [...tls, "--set", "tls.clientMTLS=true"], "clientMTLS"],
    ["a misspelt section", [...tls, "--set", "acess.secretName=rules"], "acess"],
    ["false as a string", ["--set-string", "tls.allowInsecurePeer=false"], "allowInsecurePeer"],
    ["a time without a unit", [...tls, "--set", "server.electionTimeout=300"], "electionTimeout"],
    ["PostgreSQL without a URL", ["--set", "driver=postgres"], "needs postgres.secretName"],
    ["a URL that is not used", [...tls, "--set", "postgres.secretName=db"], "but driver is paxos"],
    ["a stale confirmation", [...tls, "--set", "replicas=5,shrinkTo=3"], "shrinkTo is 3"],
    [
      "an application on one server",
      [...example, "--set", "driver=file"],
      "needs the driver paxos",
    ],
    [
      "an application without a memory limit",
      [...example, "--set", "resources.limits=null"],
      "needs resources.limits.memory",
    ],
    [
      "ports without an application",
      [...tls, "--set", "application.ports.web=80"],
      "needs application.module",
    ],
    ["a relative module", [...example, "--set", "application.module=main.js"], "module"],
    [
      "a port of the chart's name",
      [...example, "--set", "application.ports.http=80"],
      "has the name http",
    ],
    [
      "a port that is taken",
      [...example, "--set", "application.ports.web=9551"],
      "web is 9551, but so is ports.metrics",
    ],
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

  const WAIVER = "TSORACLE_ALLOW_UNAUTHENTICATED_CALLS";
  const extraEnv = (name: string, value: string) =>
    ["--set-json", `extraEnv=${JSON.stringify([{ name, value }])}`] as const;

  test.each([
    ["a single server", ["--set", "driver=file"]],
    ["servers on PostgreSQL", [...postgres, "--set", "access=null"]],
    ["a cluster with TLS", [...tls, "--set", "access.secretName="]],
    ["a cluster with an insecure peer port", ["--set", "tls.allowInsecurePeer=true"]],
    ["an application", [...example, "--set", "tls.clientMtls=false,tls.clientCaSecretName="]],
    ["a network policy", ["--set", "driver=file,networkPolicy.clientsFrom[0].ipBlock.cidr=::/0"]],
    ["a waiver that is off", ["--set", "driver=file", ...extraEnv(WAIVER, "false")]],
  ])("refuses an open client port: %s", (_, args) => {
    expect(render(...args).error).toContain("set access.allowUnauthenticatedCalls");
  });

  test.each([
    ["access rules", ["--set", "access.secretName=rules"], 0],
    ["access rules in the image", extraEnv("TSORACLE_ACCESS", "/app/access.json"), 0],
    ["client certificates", ["--set", "tls.enabled=true,tls.secretName=a,tls.clientMtls=true"], 0],
    ["the waiver", ["--set", "access.allowUnauthenticatedCalls=true"], 1],
    ["the waiver's variable", extraEnv(WAIVER, "true"), 1],
    ["both", ["--set", "access.allowUnauthenticatedCalls=true", ...extraEnv(WAIVER, "true")], 1],
  ])("runs a single server with %s", (_, args, waivers) => {
    const { text, error } = render("--set", "driver=file", ...args);
    expect(text, error).toContain("kind: StatefulSet");
    expect(text.split(WAIVER)).toHaveLength(waivers + 1);
  });

  test("stops no pods whose nodes may still be members", async () => {
    const { error } = await renderUpgrade({ pods: 5 }, ...tls, "--set", "replicas=3");
    expect(error).toContain(
      "5 pods are running, and this upgrade would stop 2 whose nodes may still be voters. First run `tsoracle admin remove ID` for each node on oracle-3 and above",
    );
    // none: they were stopped for maintenance
    for (const pods of [0, 1, 3]) {
      expect((await renderUpgrade({ pods }, ...tls)).text).toContain("replicas: 3");
    }
  });

  test("shrinks once that is confirmed, although the removed nodes are not ready", async () => {
    const installed = { pods: 5, down: { 3: "unready" } } as const;
    const { text } = await renderUpgrade(installed, ...tls, "--set", "replicas=3,shrinkTo=3");
    expect(text).toContain("replicas: 3");
    expect(text).toContain('tsoracle/shrink-to: "3"');
  });

  test.each([
    [{ 0: "unready" }, "oracle-0 is not ready, and this upgrade would also stop oracle-1"],
    [{ 1: "terminating" }, "oracle-1 is not ready, and this upgrade would also stop oracle-2"],
    [{ 0: "missing", 2: "unready" }, "oracle-0 is not ready"],
  ] as const)("stops no ready pod while others are down: %j", async (down, message) => {
    expect((await renderUpgrade({ pods: 3, down }, ...tls)).error).toContain(message);
  });

  test.each(["missing", "unready", "terminating"] as const)(
    "adds no nodes to a sole pod that is %s, but can correct its settings",
    async (state) => {
      const installed = { pods: 1, down: { 0: state } };
      expect((await renderUpgrade(installed, ...tls)).error).toContain("oracle-0 is not ready");
      const corrected = await renderUpgrade(installed, ...tls, "--set", "replicas=1");
      expect(corrected.text).toContain("replicas: 1");
    },
  );

  test.each([
    ["a failed upgrade", { 2: "unready" }, "RollingUpdate"],
    ["a wrong first install", { 0: "unready", 1: "unready", 2: "unready" }, "RollingUpdate"],
    ["the settings of any pod", { 0: "unready" }, "OnDelete"],
  ] as const)("can correct %s", async (_, down, strategy) => {
    const values = [...tls, "--set", `updateStrategy=${strategy}`];
    expect((await renderUpgrade({ pods: 3, down }, ...values)).text).toContain(`type: ${strategy}`);
  });

  test.each([
    [{ pods: 1 }, single, "driver is file, but this release runs paxos"],
    [{ pods: 3 }, postgres, "driver is postgres, but this release runs paxos"],
    [{ pods: 3, driver: "postgres" }, tls, "driver is paxos, but this release runs postgres"],
    [{ pods: undefined }, postgres, "the volume data-oracle-0 belongs to an earlier release"],
  ] as const)(
    "leaves no state behind with another driver: %j",
    async (installed, args, message) => {
      expect((await renderUpgrade(installed, ...args)).error).toContain(message);
    },
  );

  test("keeps the immutable size of the volume template", async () => {
    const larger = [...tls, "--set", "persistence.size=5Gi"];
    expect(render(...larger).text).toContain("storage: 5Gi");
    expect((await renderUpgrade({ pods: 3 }, ...larger)).text).toContain("storage: 2Gi");
  });

  test("occupies the names that the rollback hooks of smaller clusters need", async () => {
    const guards = (text: string): readonly string[] =>
      text.split("---").flatMap((manifest) => {
        const size = /refuses-rollback-to-size-(\d)/.exec(manifest)?.[1];
        const kind = /hook: pre-rollback|immutable: true/.exec(manifest)?.[0];
        return size === undefined ? [] : [`${size} ${kind}`];
      });
    const three = await renderUpgrade({ pods: undefined }, ...tls);
    expect(guards(three.text)).toEqual(["1 immutable: true", "3 hook: pre-rollback"]);
    const five = await renderUpgrade({ pods: 3 }, ...tls, "--set", "replicas=5");
    expect(guards(five.text)).toContain("3 immutable: true");
    expect(guards(render(...tls).text)).toEqual([]);
  });

  test("runs any number of servers on PostgreSQL, without volumes or a peer port", async () => {
    const { text } = await renderUpgrade({ pods: 3, driver: "postgres" }, ...postgres);
    expect(text).toContain("replicas: 2");
    expect(text).toMatch(/TSORACLE_POSTGRES_URL\s+valueFrom:\s+secretKeyRef:\s+name: "tsoracle-p/);
    expect(text).toContain('"$(POD_NAME).oracle-peer.prod.svc.cluster.local:50551"');
    expect(text).toContain("value: verify-full");
    expect(text).not.toMatch(/volumeClaimTemplates|port: peer|name: peer|PEER_/);
  });

  test("listens on IPv6 with every port, and passes the election timeout", () => {
    const values = "listenAddress=::,ports.http=8551,server.electionTimeout=300ms";
    const { text } = render(...tls, "--set", values);
    for (const port of [50551, 51001, 9551, 8551]) expect(text).toContain(`"[::]:${port}"`);
    expect(text).not.toContain("0.0.0.0");
    expect(text).toMatch(/TSORACLE_ELECTION_TIMEOUT\s+value: "300ms"/);
  });

  test("renders without the values that an older chart did not have", () => {
    const newer = [
      "access.allowUnauthenticatedCalls",
      "postgres",
      "shrinkTo",
      "listenAddress",
      "updateStrategy",
    ];
    const values = [
      ...newer,
      "application",
      "admissionPolicy",
      "server.electionTimeout",
      "ports.http",
    ];
    const { text } = render(...tls, "--set", values.map((name) => `${name}=null`).join(","));
    expect(text).toBe(render(...tls).text);
    expect(text).toContain("kind: StatefulSet");
  });

  test("replaces a single node before others join it", async () => {
    const server = { pods: 1, driver: "file" } as const;
    const { error } = await renderUpgrade(server, ...tls, "--set", "replicas=3");
    expect(error).toContain("upgrade with replicas=1 first, and then with replicas=3");
    expect((await renderUpgrade(server, ...tls, "--set", "replicas=1")).text).toContain(
      "replicas: 1",
    );
  });

  test.each([
    ["OnDelete", {}],
    ["RollingUpdate", { 0: "terminating" }],
  ] as const)(
    "with %s, adds nodes only once the single server's pod is gone",
    async (strategy, down) => {
      const upgrade = (installed: Parameters<typeof renderUpgrade>[0], replicas: number) =>
        renderUpgrade(
          installed,
          ...tls,
          "--set",
          `updateStrategy=${strategy},replicas=${replicas}`,
        );
      const pending = { pods: 1, podDriver: "file", down } as const;
      expect((await upgrade(pending, 3)).error).toContain("delete the pod oracle-0");
      expect((await upgrade(pending, 1)).text).toContain("replicas: 1");
      expect((await renderUpgrade(pending, ...single)).text).toContain("value: file");
      expect((await upgrade({ pods: 1 }, 3)).text).toContain("replicas: 3");
    },
  );

  test.each([
    ["without the right to read pods", { forbidsPods: true }],
    ["while an uninstalled server terminates", { podDriver: "file", down: { 0: "terminating" } }],
  ] as const)("installs a cluster %s", async (_, found) => {
    const { text, error } = await renderUpgrade({ pods: undefined, ...found }, ...tls);
    expect(text, error).toContain("replicas: 3");
  });

  test("contains the alerts and the dashboard", () => {
    const enabled = ["--set", "prometheusRule.enabled=true,dashboard.enabled=true"];
    const show = (name: string) => {
      const { text, error } = render(...tls, ...enabled, "--show-only", `templates/${name}.yaml`);
      expect(error).toBe("");
      return parse(text);
    };
    expect(show("prometheusrule").spec).toEqual(parse(contentOf("deploy/prometheus/rules.yml")));
    expect(JSON.parse(show("dashboard").data["tsoracle.json"])).toEqual(
      JSON.parse(contentOf("deploy/grafana/tsoracle.json")),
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
    ]) {
      expect(text).toContain(part);
    }
  });

  test("gives an application its ports, its memory limit, an archive and time to stop", () => {
    const { text } = render(...example, "--set", "application.ports.web=3000");
    for (const part of [
      /name: "web"\s+containerPort: 3000/,
      /port: 3000\s+targetPort: "web"/,
      /- port: tso\s+- port: "web"/,
      /MEMORY_LIMIT_MIB\s+valueFrom:\s+resourceFieldRef:\s+resource: limits.memory\s+divisor: 1Mi/,
      /name: archive\s+mountPath: \/archive\n/,
      /name: archive\s+spec:[^-]+storage: 8Gi/,
      /terminationGracePeriodSeconds: 50/,
    ]) {
      expect(text).toMatch(part);
    }
    expect(render(...example, "--set", "application.archive.enabled=false").text).not.toMatch(
      /archive/i,
    );
  });

  test("keeps an application and its volumes in an upgrade", async () => {
    const installed = { pods: 3, isApplication: true };
    expect((await renderUpgrade(installed, ...example)).text).toMatch(
      /storage: 2Gi.*storage: 5Gi/s,
    );
    expect((await renderUpgrade(installed, ...tls)).error).toContain("set application.module");
    expect((await renderUpgrade({ pods: 3 }, ...example)).error).toContain(
      "application.archive.enabled to false",
    );
  });

  test("brings the alert rules and the dashboard", () => {
    const values = "prometheusRule.enabled=true,serviceMonitor.enabled=true,dashboard.enabled=true";
    const { text } = render(...tls, "--set", values);
    expect(text).toContain("replacement: tsoracle-oracle");
    expect(text).toContain('absent_over_time(up{job="tsoracle-oracle",namespace="prod"}[1d])');
    expect(text).toContain("alert: TsoracleNotServing");
    expect(text).toContain('grafana_dashboard: "1"');
  });

  test("accepts a values file of Rust tsoracle", () => {
    const { text } = render("--values", "deploy/helm/values/from-rust.yaml");
    expect(text).toContain("replicas: 5");
    expect(text).toContain("oracle-4.oracle-peer.prod.svc.cluster.local:50551");
  });
});
