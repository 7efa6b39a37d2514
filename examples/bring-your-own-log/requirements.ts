/**
 * Checks that nats-server and its client are installed. The client is imported dynamically, so that
 * an example can report a missing package instead of failing to load.
 */
import { spawnSync } from "node:child_process";

const CLIENT = ["@nats-io/transport-node", "@nats-io/jetstream", "@nats-io/obj"];

/** Names the first requirement that is not installed. */
export async function findMissing(): Promise<string | undefined> {
  const { stdout } = spawnSync("nats-server", ["--version"], { encoding: "utf8" });
  // Earlier releases cannot flush every entry.
  if (!/v(2\.\d\d|[3-9]\.)/.test(stdout ?? "")) return "nats-server 2.10 or later";
  return Promise.all(CLIENT.map((name) => import(name))).then(
    () => undefined,
    () => `the client (npm install ${CLIENT.join(" ")})`,
  );
}
