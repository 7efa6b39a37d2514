/** Three Kafka brokers on loopback, from Apache's Maven artifacts. Each is also a controller. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { freePorts } from "../../examples/free-ports.ts";

const run = promisify(execFile);
const POM = fileURLToPath(new URL("pom.xml", import.meta.url));
const CLUSTER_ID = Buffer.from("tsoracle-brokers").toString("base64url");
/** These flags favour a quick start on a small machine. */
const JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx300m"];

export class KafkaBrokers {
  readonly addresses: string[];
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
    this.#controllers = addresses.slice(3);
    process.once("exit", () => {
      for (const child of this.#processes) child.kill("SIGKILL");
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10 });
    });
  }

  /** Starts brokers that end with this process. */
  static async launch(): Promise<KafkaBrokers> {
    const brokers = new KafkaBrokers(await freePorts(6));
    const output = `-DoutputDirectory=${join(brokers.#directory, "libs")}`;
    await run("mvn", ["-B", "-q", "-f", POM, "dependency:copy-dependencies", output], {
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

  async #format(id: number): Promise<void> {
    const settings = [
      "process.roles=broker,controller",
      `node.id=${id}`,
      `controller.quorum.voters=${this.#controllers.map((address, each) => `${each}@${address}`)}`,
      `listeners=PLAINTEXT://${this.addresses[id]},CONTROLLER://${this.#controllers[id]}`,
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
    ]);
  }

  #configFile(id: number): string {
    return join(this.#directory, `${id}.properties`);
  }
}
