/** Three Kafka brokers on loopback, from Apache's Maven artifacts. Each is also a controller. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { freePorts } from "../../../examples/free-ports.ts";

const run = promisify(execFile);
const POM = fileURLToPath(new URL("pom.xml", import.meta.url));
const CLUSTER_ID = Buffer.from("tsoracle-brokers").toString("base64url");
/** These flags favour a quick start on a small machine. */
const JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx300m"];
const SENDER = fileURLToPath(new URL("Send.java", import.meta.url));

/** The user of the listeners with TLS and SASL, and the lifetime of its sessions. */
export const USER = { username: "billing", password: "only-for-tests" };
export const SESSION_MS = 6_000;

export function readPem(name: string): string {
  return readFileSync(new URL(`../../../test/fixtures/tls/${name}`, import.meta.url), "utf8");
}

export class KafkaBrokers {
  readonly addresses: string[];
  /** The listeners that require TLS and SASL. */
  readonly secureAddresses: string[];
  readonly #controllers: readonly string[];
  readonly #processes: ChildProcess[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), "tsoracle-kafka-"));
  readonly #java = [
    ...JVM,
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
    "-cp",
    join(this.#directory, "libs", "*"),
  ];

  private constructor(ports: readonly number[]) {
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    this.addresses = addresses.slice(0, 3);
    this.#controllers = addresses.slice(3, 6);
    this.secureAddresses = addresses.slice(6);
    process.once("exit", () => {
      for (const child of this.#processes) child.kill("SIGKILL");
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10 });
    });
  }

  /** Starts brokers that end with this process. */
  static async launch(version: string): Promise<KafkaBrokers> {
    const brokers = new KafkaBrokers(await freePorts(9));
    const output = `-DoutputDirectory=${join(brokers.#directory, "libs")}`;
    const goal = ["dependency:copy-dependencies", `-Dkafka.version=${version}`, output];
    await run("mvn", ["-B", "-q", "-f", POM, ...goal], {
      env: { MAVEN_OPTS: JVM.join(" "), ...process.env },
    });
    await Promise.all([0, 1, 2].map((id) => brokers.#format(id)));
    for (const id of [0, 1, 2]) brokers.start(id);
    return brokers;
  }

  start(id: number): void {
    this.#processes[id] = spawn("java", [...this.#java, "kafka.Kafka", this.#configFile(id)], {
      stdio: "inherit",
    });
  }

  async kill(id: number): Promise<void> {
    const child = this.#processes[id];
    if (!child?.kill("SIGKILL")) throw new Error(`broker ${id} is not running`);
    await once(child, "exit");
  }

  signal(id: number, signal: "SIGSTOP" | "SIGCONT"): void {
    if (!this.#processes[id]?.kill(signal)) throw new Error(`broker ${id} is not running`);
  }

  /** Sends `count` messages with each codec from Kafka's own producer, as `CODEC-NUMBER` and spaces. */
  async sendFromJava(topic: string, count: number, codecs: readonly string[]): Promise<void> {
    await run("java", [...this.#java, SENDER, `${this.addresses}`, topic, `${count}`, ...codecs]);
  }

  async #format(id: number): Promise<void> {
    const settings = [
      "process.roles=broker,controller",
      `node.id=${id}`,
      `controller.quorum.voters=${this.#controllers.map((address, each) => `${each}@${address}`)}`,
      `listeners=PLAINTEXT://${this.addresses[id]},CONTROLLER://${this.#controllers[id]},SASL_SSL://${this.secureAddresses[id]}`,
      "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
      ...listSecuritySettings(),
      "controller.listener.names=CONTROLLER",
      `log.dirs=${join(this.#directory, String(id))}`,
      "auto.create.topics.enable=false",
      "offsets.topic.num.partitions=1",
      "transaction.state.log.num.partitions=1",
      "log.cleaner.dedupe.buffer.size=8388608",
      // A new topic is replicated only after a follower's current fetch or pause has ended.
      "replica.fetch.wait.max.ms=200",
      "replica.fetch.backoff.ms=200",
      // A busy machine must not look like a failed controller.
      "controller.quorum.fetch.timeout.ms=6000",
      "initial.broker.registration.timeout.ms=300000",
    ];
    const file = this.#configFile(id);
    writeFileSync(file, settings.join("\n"));
    await run("java", [
      ...this.#java,
      "kafka.tools.StorageTool",
      "format",
      "-t",
      CLUSTER_ID,
      "-c",
      file,
      "--add-scram",
      `SCRAM-SHA-512=[name=${USER.username},password=${USER.password}]`,
    ]);
  }

  #configFile(id: number): string {
    return join(this.#directory, `${id}.properties`);
  }
}

function listSecuritySettings(): readonly string[] {
  const modules = "org.apache.kafka.common.security";
  return [
    "ssl.keystore.type=PEM",
    `ssl.keystore.key=${readPem("server.key").replaceAll("\n", " ")}`,
    `ssl.keystore.certificate.chain=${readPem("server.pem").replaceAll("\n", " ")}`,
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
    `listener.name.sasl_ssl.plain.sasl.jaas.config=${modules}.plain.PlainLoginModule required user_${USER.username}="${USER.password}";`,
    `listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=${modules}.scram.ScramLoginModule required;`,
    `connections.max.reauth.ms=${SESSION_MS}`,
  ];
}
