/**
 * Runs the Helm chart's pods as local processes. It renders the chart, derives each command line
 * with the container's entrypoint, and replaces each address with a port on loopback.
 */
import { spawnSync } from "node:child_process";
import { chmodSync, copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { locatePem } from "../tls-fixtures.ts";
import { until } from "../until.ts";
import { readInitCommand, render } from "./helm.ts";
import { reservePorts } from "./ports.ts";
import { type Ended, Processes, type Running } from "./server-process.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
export const ENTRYPOINT = `${root}deploy/docker/entrypoint.sh`;

/** Stands in for `tsoracle`, except where the entrypoint needs the command's answer. */
const SHOW_ARGUMENTS = `#!/bin/sh
[ "$1" != list-config ] || exec node '${root}bin/tsoracle.js' "$@"
printf '%s\\n' "$@"
printf %s "$NODE_OPTIONS" >"$0.options"
`;

/** The NODE_OPTIONS with which the last `commandLine` in `directory` would have run. */
export function readNodeOptions(directory: string): string {
  return readFileSync(join(directory, "tsoracle.options"), "utf8");
}

/** Returns the arguments that the entrypoint would run. `directory` is first on its `PATH`. */
export function commandLine(
  directory: string,
  variables: Readonly<Record<string, string>>,
  args: readonly string[] = [],
) {
  const shows = join(directory, "tsoracle");
  writeFileSync(shows, SHOW_ARGUMENTS);
  chmodSync(shows, 0o755);
  const path = [directory, process.env["PATH"]].join(delimiter);
  const { status, stdout, stderr } = spawnSync(ENTRYPOINT, args, {
    env: { PATH: path, ...variables },
    encoding: "utf8",
  });
  return { status, args: stdout.trimEnd().split("\n"), stderr };
}

/** Returns the container's environment variables, except those that Kubernetes fills in. */
function variablesIn(manifest: string): Readonly<Record<string, string>> {
  const pairs = manifest.matchAll(/^ +- name: ([A-Z_]+)\n +value: "?([^"\n]*)"?$/gm);
  return Object.fromEntries([...pairs].map(([, name, value]) => [name, value]));
}

/** The ports of each pod. They are remapped, because all local pods share one IP address. */
const PORTS = { tso: 50551, peer: 51001, metrics: 9551 } as const;
const PODS_MAX = 5;

export class Pods {
  readonly #processes = new Processes();
  readonly #tls: string;
  readonly #volumes = new Map<number, string>();
  /** A cache of the container's environment variables, keyed by the chart's values. */
  readonly #rendered = new Map<string, Readonly<Record<string, string>>>();
  /** The latest container of each pod. */
  readonly #containers = new Map<number, Running>();
  readonly #ports: readonly number[];
  /** Further values of the chart, each with a leading comma. */
  #values = "";
  /** The values that say who may call. The example's own values require client certificates. */
  #callers = ",access.allowUnauthenticatedCalls=true";
  /** The variables that Kubernetes reads from Secrets. */
  #secrets: Readonly<Record<string, string>> = {};
  /** The parent of the pods' archive volumes, if they run the invoicing example. */
  #archives: string | undefined;

  private constructor(ports: readonly number[]) {
    this.#ports = ports;
    this.#tls = this.#processes.directory();
    for (const [file, name] of [
      ["nodes/node.pem", "tls.crt"],
      ["nodes/node.key", "tls.key"],
      ["nodes/authority.pem", "ca.crt"],
      ["members/authority.pem", "client-ca.crt"],
    ] as const) {
      copyFileSync(locatePem(file), join(this.#tls, name));
    }
  }

  static async open(): Promise<Pods> {
    return new Pods(await reservePorts(PODS_MAX * Object.keys(PORTS).length));
  }

  /** Requires client certificates from a separate CA, and enables access rules. */
  restrictClients(ca: string, access: object): void {
    copyFileSync(ca, join(this.#tls, "client-ca.crt"));
    writeFileSync(join(this.#tls, "access.json"), JSON.stringify(access));
    this.#callers = ",tls.clientMtls=true,tls.clientCaSecretName=clients,access.secretName=access";
  }

  /** Sets `server.requireData` for the pods that start from now on. */
  requireData(): void {
    this.#values += ",server.requireData=true";
  }

  /** Supplies the Secret that the driver `postgres` needs. */
  usePostgres(url: string): void {
    this.#values += ",postgres.secretName=database";
    this.#secrets = { TSORACLE_POSTGRES_URL: url };
  }

  /** Runs the invoicing example, with its values for the chart. */
  runExample(): void {
    this.#archives = this.#processes.directory();
    this.#callers = "";
  }

  /** The place of the example's archive, which survives `loseVolume`. */
  archiveOf(pod: number): string {
    return `${this.#archives}/${pod}${this.#variables(3)["TSORACLE_ARCHIVE_DIR"]}`;
  }

  /** The options of a client of one pod, which presents the pods' own certificate. */
  clientOptionsOf(pod: number) {
    const read = (name: string) => readFileSync(join(this.#tls, name));
    const tls = { cert: read("tls.crt"), key: read("tls.key"), ca: read("ca.crt") };
    return { endpoints: `127.0.0.1:${this.#port("tso", pod)}`, tls };
  }

  /** Starts a node outside the release, which asks the first pod to admit it. */
  async startOutsider(cert: string, key: string): Promise<Running> {
    const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`);
    const bundle = join(this.#processes.directory(), "ca.crt");
    const cas = ["ca.crt", "client-ca.crt"].map((name) => readFileSync(join(this.#tls, name)));
    writeFileSync(bundle, cas.join("\n"));
    return this.#processes.start([
      ...["serve", "paxos", "--data-dir", this.#processes.directory()],
      ...["--join", `127.0.0.1:${this.#port("peer", 0)}`],
      ...["--listen", `${client}`, "--peer-listen", `${peer}`],
      ...["--advertise", `${client}`, "--peer-advertise", `${peer}`],
      ...["--peer-tls-cert", cert, "--peer-tls-key", key],
      ...["--peer-tls-ca", bundle],
    ]);
  }

  /** Starts a pod's container, as the chart configures it for these values. */
  start(pod: number, replicas: number, driver = "paxos"): Running {
    const volume = this.volumeOf(pod);
    const scratch = this.#processes.directory();
    const variables = { ...this.#variables(replicas, driver), ...this.#exampleVariables(pod) };
    const { status, args, stderr } = commandLine(scratch, {
      ...variables,
      DATA_DIR: volume,
      POD_NAME: `oracle-${pod}`,
      POD_NAMESPACE: "prod",
      KUBERNETES_SERVICE_HOST: "127.0.0.1",
    });
    if (status !== 0) throw new Error(stderr);
    const own = args.map((each) => this.#onLoopback(each, pod));
    const env = {
      ...this.#forCommand(variables, pod),
      ...this.#exampleVariables(pod),
      NODE_OPTIONS: readNodeOptions(scratch),
      TSORACLE_NO_METRICS: "false",
    };
    const container = this.#processes.start(own, { env });
    this.#containers.set(pod, container);
    return container;
  }

  /** `kubectl exec` in any pod. */
  exec(replicas: number, ...args: readonly string[]): Promise<Ended> {
    const driver = "TSORACLE_POSTGRES_URL" in this.#secrets ? "postgres" : "paxos";
    const env = this.#forCommand(this.#variables(replicas, driver), 0);
    return this.#processes.run(args, { env });
  }

  /** Runs the command of the chart's notes in the first pod, which must have been started. */
  async initialise(replicas: number, driver = "paxos"): Promise<void> {
    const args = readInitCommand(...this.#helmArguments(replicas, driver)).map((word) =>
      word === "/data" ? this.pathOfClaim("data-oracle-0") : word,
    );
    const env = this.#forCommand(this.#variables(replicas, driver), 0);
    const { code, stderr } = await this.#processes.run(args, { env });
    if (code !== 0) throw new Error(`${args.join(" ")} ended with ${code}: ${stderr}`);
  }

  /** The directory of a pod's data volume, which may not exist yet. */
  volumeOf(pod: number): string {
    const volume = this.#volumes.get(pod) ?? join(this.#processes.directory(), "data");
    this.#volumes.set(pod, volume);
    return volume;
  }

  /** Returns the directory of a claim, such as `data-tsoracle-0` or `archive-tsoracle-0`. */
  pathOfClaim(claim: string): string {
    const pod = Number(claim.at(-1));
    return claim.startsWith("archive-") ? dirname(this.archiveOf(pod)) : this.volumeOf(pod);
  }

  /** Kills a pod and deletes its data volume, as if its machine had been lost. */
  async loseVolume(pod: number): Promise<void> {
    await this.#containers.get(pod)?.kill();
    rmSync(this.volumeOf(pod), { recursive: true });
  }

  /** What the readiness probe gets. */
  readiness(pod: number): Promise<string> {
    return this.#probe(pod, "readyz");
  }

  /** Waits for the readiness probe, and fails with the container's log if it exits first. */
  untilReady(pod: number): Promise<true> {
    return until(`pod ${pod} is ready`, async () => {
      const container = this.#containers.get(pod);
      if (container?.isOver) throw new Error(`pod ${pod} has exited:\n${container.stderr}`);
      return (await this.readiness(pod).catch(() => "")).startsWith("200") ? true : undefined;
    });
  }

  /** What the startup and liveness probes get. */
  liveness(pod: number): Promise<string> {
    return this.#probe(pod, "livez");
  }

  end(): Promise<void> {
    return this.#processes.end();
  }

  async #probe(pod: number, path: string): Promise<string> {
    const response = await fetch(`http://127.0.0.1:${this.#port("metrics", pod)}/${path}`);
    return `${response.status} ${await response.text()}`;
  }

  #forCommand(variables: Readonly<Record<string, string>>, pod: number): Record<string, string> {
    const given = Object.entries(variables)
      .filter(([name]) => name.startsWith("TSORACLE_"))
      .map(([name, value]) => [
        name,
        this.#onLoopback(value.replace("$(POD_NAME)", `oracle-${pod}`), pod),
      ]);
    return { ...Object.fromEntries(given), ...this.#secrets };
  }

  /**
   * Returns the variables for what Kubernetes would fill in or mount, and the options with which
   * any version of Node can run the example from the checkout.
   */
  #exampleVariables(pod: number): Readonly<Record<string, string>> {
    if (this.#archives === undefined) return {};
    return {
      MEMORY_LIMIT_MIB: "1024",
      TSORACLE_ARCHIVE_DIR: this.archiveOf(pod),
      NODE_OPTIONS: "--import tsx",
    };
  }

  #helmArguments(replicas: number, driver: string): readonly string[] {
    const values = `driver=${driver},replicas=${replicas},tls.enabled=true,tls.secretName=oracle-tls${this.#callers}${this.#values}`;
    const file = this.#archives === undefined ? [] : ["--values", "examples/invoicing/values.yaml"];
    return [...file, "--set", values];
  }

  #variables(replicas: number, driver = "paxos"): Readonly<Record<string, string>> {
    const args = this.#helmArguments(replicas, driver);
    const known = this.#rendered.get(args.join(" "));
    if (known !== undefined) return known;
    const { text, error } = render(...args);
    if (text === "") throw new Error(error);
    const variables = variablesIn(
      text
        .replaceAll("/app/", `${root}examples/invoicing/`)
        .replaceAll("/etc/tsoracle/client-ca/ca.crt", join(this.#tls, "client-ca.crt"))
        .replaceAll(/\/etc\/tsoracle\/(tls|access)/g, this.#tls),
    );
    this.#rendered.set(args.join(" "), variables);
    return variables;
  }

  #port(name: keyof typeof PORTS, pod: number): number | undefined {
    return this.#ports[Object.keys(PORTS).indexOf(name) * PODS_MAX + pod];
  }

  /** Replaces the pods' addresses in `text` with addresses on loopback. */
  #onLoopback(text: string, own: number): string {
    let changed = text;
    for (const name of Object.keys(PORTS) as (keyof typeof PORTS)[]) {
      const address = new RegExp(
        `(?:0\\.0\\.0\\.0|oracle-(\\d)\\.oracle-peer\\.prod\\.svc\\.cluster\\.local):${PORTS[name]}`,
        "g",
      );
      changed = changed.replace(
        address,
        (_, pod) => `127.0.0.1:${this.#port(name, pod === undefined ? own : Number(pod))}`,
      );
    }
    if (/0\.0\.0\.0|cluster\.local/.test(changed)) throw new Error(`not on the loopback: ${text}`);
    return changed;
  }
}
