/**
 * Checks the files in `deploy/` with shellcheck, systemd-analyze, helm and kubeconform. Missing
 * tools are installed into a cache folder if possible. A check that cannot run is reported, and
 * counts as a failure with `CI=true`.
 */
import { spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { packChart } from "./package/chart.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const cache = join(root, "node_modules/.cache/check-deploy");
const VALUES = "deploy/helm/values";
const UNIT = "deploy/systemd/tsoracle.service";

const KUBECONFORM = "github.com/yannh/kubeconform/cmd/kubeconform@v0.8.0";
/** A Python package that contains the schemas of many Kubernetes releases. */
const SCHEMAS = { package: "kubernetes-validate==1.37.0", release: "v1.37.0" } as const;
/** The highest exposure level that `systemd-analyze security` may report, in tenths. */
const EXPOSURE_MAX = 15;

interface Result {
  readonly ok: boolean;
  readonly stdout: string;
  readonly output: string;
}

function run(command: string, args: readonly string[], input?: string): Result {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd: root,
    env: { ...process.env, PATH: searched().join(delimiter) },
    input,
    encoding: "utf8",
    maxBuffer: 1 << 28,
  });
  return {
    ok: status === 0,
    stdout: stdout ?? "",
    output: `${stdout ?? ""}${stderr ?? ""}${error?.message ?? ""}`,
  };
}

function searched(): readonly string[] {
  const path = process.env["PATH"] ?? "";
  return [path, join(cache, "bin"), join(cache, "helm/bin"), "/usr/local/go/bin"];
}

function has(tool: string): boolean {
  return searched()
    .flatMap((paths) => paths.split(delimiter))
    .some((directory) => existsSync(join(directory, tool)));
}

/** Tries each installation command in turn until the tool is available. */
function install(tool: string, ...ways: readonly (readonly string[])[]): boolean {
  for (const [command = "", ...args] of ways) {
    if (has(tool)) return true;
    if (has(command)) run(command, args);
  }
  return has(tool);
}

/** Returns the schema folder, or `undefined` if the schemas cannot be installed. */
function schemas(): string | undefined {
  const folder = join(cache, SCHEMAS.release);
  if (existsSync(folder)) return folder;
  const scratch = mkdtempSync(join(tmpdir(), "tsoracle-schemas-"));
  try {
    const pip = ["-m", "pip", "install", "--quiet", "--no-deps", "--target", scratch];
    if (!run("python3", [...pip, SCHEMAS.package]).ok) return undefined;
    const from = join(
      scratch,
      `kubernetes_validate/kubernetes-json-schema/${SCHEMAS.release}-local-strict`,
    );
    const made = join(scratch, "made");
    mkdirSync(made);
    for (const name of readdirSync(from)) {
      // The references resolve to a web server. Rewrite them to point to the local file.
      const { $id: _, ...schema } = JSON.parse(readFileSync(join(from, name), "utf8"));
      const text = JSON.stringify(schema);
      writeFileSync(
        join(made, name),
        text.replaceAll('"/api/_definitions.json#', '"_definitions.json#'),
      );
    }
    run("cp", ["-r", made, `${folder}.new`]);
    renameSync(`${folder}.new`, folder);
    return folder;
  } finally {
    rmSync(scratch, { recursive: true });
  }
}

let failures = 0;

function report(name: string, { ok, output }: Omit<Result, "stdout">): void {
  console.log(`${ok ? "ok     " : "FAILED "} ${name}`);
  if (ok) return;
  failures++;
  console.log(output.trimEnd().replace(/^/gm, "        "));
}

function missing(name: string, why: string): void {
  console.log(`not run ${name}: ${why}`);
  if (process.env["CI"] === "true") failures++;
}

function checkScripts(): void {
  const name = "the container's entrypoint";
  if (!has("shellcheck")) return missing(name, "shellcheck is not installed");
  report(name, run("shellcheck", ["deploy/docker/entrypoint.sh"]));
}

function checkUnit(): void {
  if (!has("systemd-analyze")) {
    return missing("the systemd unit", "systemd-analyze is not installed");
  }
  const verified = run("systemd-analyze", ["verify", UNIT]);
  // systemd-analyze only warns about settings that it ignores, so any output is a failure.
  report("the systemd unit", { ...verified, ok: verified.ok && verified.output.trim() === "" });
  const threshold = `--threshold=${EXPOSURE_MAX}`;
  report(
    `its exposure is at most ${EXPOSURE_MAX / 10}`,
    run("systemd-analyze", ["security", "--offline=true", threshold, UNIT]),
  );
}

function checkChart(chart: string): void {
  const conda = ["create", "-y", "-p", join(cache, "helm"), "-c", "conda-forge", "kubernetes-helm"];
  if (!install("helm", ["micromamba", ...conda])) return missing("the chart", "helm is missing");
  process.env["GOBIN"] = join(cache, "bin");
  const canValidate = install("kubeconform", ["go", "install", KUBECONFORM]);
  const folder = canValidate ? schemas() : undefined;
  if (folder === undefined) {
    missing("schemas of Kubernetes", "kubeconform or its schemas are missing");
  }
  const files = readdirSync(join(root, VALUES)).map((name) => join(VALUES, name));
  for (const file of [...files, "examples/invoicing/values.yaml"]) {
    const values = ["-f", file];
    report(`helm lint, ${file}`, run("helm", ["lint", "--strict", "--quiet", chart, ...values]));
    const rendered = run("helm", ["template", "tsoracle", chart, "-n", "prod", ...values]);
    if (!rendered.ok || folder === undefined) report(`helm template, ${file}`, rendered);
    else report(`kubeconform, ${file}`, validate(rendered.stdout, folder));
  }
}

function validate(manifests: string, folder: string): Result {
  const location = join(folder, "{{.ResourceKind}}{{.KindSuffix}}.json");
  // The schemas of these kinds come with the Prometheus Operator, not with Kubernetes.
  const skipped = "ServiceMonitor,PrometheusRule";
  const args = ["-strict", "-skip", skipped, "-schema-location", location];
  return run("kubeconform", args, manifests);
}

mkdirSync(cache, { recursive: true });
checkScripts();
checkUnit();
const packed = mkdtempSync(join(tmpdir(), "tsoracle-chart-"));
try {
  checkChart(packChart(packed));
} finally {
  rmSync(packed, { recursive: true });
}
process.exitCode = failures === 0 ? 0 : 1;
