/** Renders the packed Helm chart, also as an upgrade of a release that runs. */

import { execFile, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { devNull, tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll } from "vitest";
import { packChart } from "../../../scripts/checks/package/chart.ts";
import { TOOLS_ENV as env } from "../tools.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** The chart is packed once for each test file that renders it. */
let packed: { readonly folder: string; readonly chart: string } | undefined;
afterAll(() => {
  if (packed !== undefined) rmSync(packed.folder, { recursive: true });
  packed = undefined;
});

function prepareCommand(verb = "template"): readonly string[] {
  if (packed === undefined) {
    const folder = mkdtempSync(join(tmpdir(), "tsoracle-chart-"));
    packed = { folder, chart: packChart(folder) };
  }
  return [verb, "oracle", packed.chart, "--namespace", "prod"];
}

interface Rendered {
  readonly text: string;
  readonly error: string;
}

export function render(...args: readonly string[]): Rendered {
  const options = { cwd: root, env, encoding: "utf8" } as const;
  const { stdout, stderr } = spawnSync("helm", [...prepareCommand(), ...args], options);
  return { text: stdout, error: stderr };
}

/** Returns the arguments of the `tsoracle init` that the notes of an installation print. */
export function readInitCommand(...args: readonly string[]): readonly string[] {
  const all = [...prepareCommand("install"), "--dry-run=client", ...args];
  const options = { cwd: root, env: { ...env, KUBECONFIG: devNull }, encoding: "utf8" } as const;
  const { stdout, stderr } = spawnSync("helm", all, options);
  const [, command] = /^ +kubectl exec -n prod oracle-0 -- tsoracle (init.*)$/m.exec(stdout) ?? [];
  if (command === undefined) throw new Error(`the notes have no init: ${stderr}`);
  return command.split(" ");
}

/** The kinds that the chart creates or reads, by API version. */
const KINDS = {
  v1: ["Service", "ConfigMap", "Pod", "PersistentVolumeClaim"],
  "apps/v1": ["StatefulSet"],
  "policy/v1": ["PodDisruptionBudget"],
  "networking.k8s.io/v1": ["NetworkPolicy"],
} as const;

/** A running release, whose volumes have 2Gi. */
interface Installed {
  /** `undefined` if the release was uninstalled, and only its volumes and the pods in `down` remain. */
  readonly pods: number | undefined;
  readonly driver?: "paxos" | "file" | "postgres";
  /** The driver of the pods, if they are older than the StatefulSet or have outlived it. */
  readonly podDriver?: "file";
  /** Whether Helm's account lacks the right to read pods. */
  readonly forbidsPods?: boolean;
  /** Whether it runs an application, whose archives have 5Gi. */
  readonly isApplication?: boolean;
  /** The pods that are not simply ready, by ordinal. */
  readonly down?: Readonly<Record<number, "unready" | "terminating" | "missing">>;
}

function podAnswers(installed: Installed): readonly (readonly [string, object])[] {
  const { down = {}, driver = "paxos", podDriver = driver } = installed;
  const pods = installed.pods ?? Object.keys(down).length;
  const spec = { containers: [{ env: [{ name: "DRIVER", value: podDriver }] }] };
  return Array.from({ length: pods }, (_, ordinal) => ordinal)
    .filter((ordinal) => down[ordinal] !== "missing")
    .map((ordinal) => {
      const name = `oracle-${ordinal}`;
      const deletionTimestamp =
        down[ordinal] === "terminating" ? "2020-01-01T00:00:00Z" : undefined;
      const conditions = [
        { type: "Ready", status: down[ordinal] === "unready" ? "False" : "True" },
        { type: "PodScheduled", status: "True" },
      ];
      const metadata = { name, deletionTimestamp };
      const pod = { apiVersion: "v1", kind: "Pod", metadata, spec, status: { conditions } };
      return [`/api/v1/namespaces/prod/pods/${name}`, pod];
    });
}

/** Returns the API server's responses to Helm's requests, by path. */
function answers(installed: Installed): Readonly<Record<string, object | undefined>> {
  const { pods, driver = "paxos", isApplication = false } = installed;
  const env = [
    { name: "POD_NAME", valueFrom: {} },
    { name: "DRIVER", value: driver },
    ...(isApplication ? [{ name: "TSORACLE_APP", value: "/app/main.ts" }] : []),
  ];
  const sizes = { data: "2Gi", ...(isApplication && { archive: "5Gi" }) };
  const groups = Object.keys(KINDS).flatMap((groupVersion) => {
    const [name, version] = groupVersion.split("/");
    const preferredVersion = { groupVersion, version };
    return version === undefined ? [] : [{ name, versions: [preferredVersion], preferredVersion }];
  });
  const lists = Object.entries(KINDS).map(([groupVersion, kinds]) => {
    const resources = kinds.map((kind) => {
      return { name: `${kind.toLowerCase()}s`, kind, namespaced: true, verbs: ["get", "list"] };
    });
    const path = groupVersion === "v1" ? "/api/v1" : `/apis/${groupVersion}`;
    return [path, { kind: "APIResourceList", groupVersion, resources }] as const;
  });
  const statefulSet = {
    apiVersion: "apps/v1",
    kind: "StatefulSet",
    metadata: {
      name: "oracle",
      namespace: "prod",
      labels: { "app.kubernetes.io/managed-by": "Helm" },
      annotations: {
        "meta.helm.sh/release-name": "oracle",
        "meta.helm.sh/release-namespace": "prod",
      },
    },
    spec: {
      replicas: pods,
      template: { spec: { containers: [{ env }] } },
      volumeClaimTemplates: Object.entries(sizes).map(([name, storage]) => ({
        metadata: { name },
        spec: { resources: { requests: { storage } } },
      })),
    },
  };
  const items = pods === undefined ? [] : [statefulSet];
  return {
    "/version": { major: "1", minor: "34", gitVersion: "v1.34.0" },
    "/api": { kind: "APIVersions", versions: ["v1"] },
    "/apis": { kind: "APIGroupList", groups },
    ...Object.fromEntries([...lists, ...podAnswers(installed)]),
    "/api/v1/namespaces/prod/persistentvolumeclaims/data-oracle-0": {
      apiVersion: "v1",
      kind: "PersistentVolumeClaim",
    },
    "/apis/apps/v1/namespaces/prod/statefulsets": {
      apiVersion: "apps/v1",
      kind: "StatefulSetList",
      items,
    },
    "/apis/apps/v1/namespaces/prod/statefulsets/oracle": items[0],
  };
}

/** Renders the chart as `helm upgrade` would. */
export async function renderUpgrade(
  installed: Installed,
  ...args: readonly string[]
): Promise<Rendered> {
  const found = answers(installed);
  const server = createServer(({ url = "" }, response) => {
    const isForbidden = installed.forbidsPods === true && url.includes("/pods");
    const answer = isForbidden ? undefined : found[url.replace(/\?.*/, "")];
    const code = isForbidden ? 403 : 404;
    response.writeHead(answer === undefined ? code : 200, { "content-type": "application/json" });
    response.end(JSON.stringify(answer ?? { kind: "Status", status: "Failure", code }));
  });
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-helm-"));
  try {
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    const config = {
      clusters: [{ name: "it", cluster: { server: `http://127.0.0.1:${port}` } }],
      contexts: [{ name: "it", context: { cluster: "it" } }],
      "current-context": "it",
    };
    const KUBECONFIG = join(directory, "config");
    writeFileSync(KUBECONFIG, JSON.stringify(config));
    const options = { cwd: root, env: { ...env, KUBECONFIG, HOME: directory } };
    const all = [...prepareCommand(), "--dry-run=server", "--disable-openapi-validation", ...args];
    return await new Promise((resolve) => {
      execFile("helm", all, options, (_, text, error) => resolve({ text, error }));
    });
  } finally {
    server.close();
    server.closeAllConnections();
    rmSync(directory, { recursive: true });
  }
}
