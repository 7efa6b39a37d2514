/** Renders the Helm chart, also as an upgrade of a release that runs. */

import { execFile, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { TOOLS_ENV as env } from "../tools.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const CHART = "deploy/helm/tsoracle";
const COMMAND = ["template", "oracle", CHART, "--namespace", "prod"];

interface Rendered {
  readonly text: string;
  readonly error: string;
}

export function render(...args: readonly string[]): Rendered {
  const options = { cwd: root, env, encoding: "utf8" } as const;
  const { stdout, stderr } = spawnSync("helm", [...COMMAND, ...args], options);
  return { text: stdout, error: stderr };
}

/** That the chart makes, in the API of Kubernetes. */
const KINDS = {
  v1: "Service",
  "apps/v1": "StatefulSet",
  "policy/v1": "PodDisruptionBudget",
  "networking.k8s.io/v1": "NetworkPolicy",
} as const;

/** A release that runs. */
interface Installed {
  readonly pods: number;
  readonly driver?: "paxos" | "file";
}

/** What Helm asks of the API server. */
function answers({ pods, driver = "paxos" }: Installed): Readonly<Record<string, object>> {
  const env = [
    { name: "POD_NAME", valueFrom: {} },
    { name: "DRIVER", value: driver },
  ];
  const groups = Object.keys(KINDS).flatMap((groupVersion) => {
    const [name, version] = groupVersion.split("/");
    const preferredVersion = { groupVersion, version };
    return version === undefined ? [] : [{ name, versions: [preferredVersion], preferredVersion }];
  });
  const lists = Object.entries(KINDS).map(([groupVersion, kind]) => {
    const name = `${kind.toLowerCase()}s`;
    const resources = [{ name, kind, namespaced: true, verbs: ["get"] }];
    const path = groupVersion === "v1" ? "/api/v1" : `/apis/${groupVersion}`;
    return [path, { kind: "APIResourceList", groupVersion, resources }] as const;
  });
  return {
    "/version": { major: "1", minor: "34", gitVersion: "v1.34.0" },
    "/api": { kind: "APIVersions", versions: ["v1"] },
    "/apis": { kind: "APIGroupList", groups },
    ...Object.fromEntries(lists),
    "/apis/apps/v1/namespaces/prod/statefulsets/oracle": {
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
      spec: { replicas: pods, template: { spec: { containers: [{ env }] } } },
    },
  };
}

/** As `helm upgrade` renders it. */
export async function renderUpgrade(
  installed: Installed,
  ...args: readonly string[]
): Promise<Rendered> {
  const found = answers(installed);
  const server = createServer(({ url = "" }, response) => {
    const answer = found[url.replace(/\?.*/, "")];
    response.writeHead(answer === undefined ? 404 : 200, { "content-type": "application/json" });
    response.end(JSON.stringify(answer ?? { kind: "Status", status: "Failure", code: 404 }));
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
    const all = [...COMMAND, "--dry-run=server", "--disable-openapi-validation", ...args];
    return await new Promise((resolve) => {
      execFile("helm", all, options, (_, text, error) => resolve({ text, error }));
    });
  } finally {
    server.close();
    server.closeAllConnections();
    rmSync(directory, { recursive: true });
  }
}
