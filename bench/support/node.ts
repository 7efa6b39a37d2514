/** A server in memory. With the argument `attach`, it reports the address of a grpc-js server. */
import { promisify } from "node:util";
import { memoryDriver } from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { answerWithCounters } from "./counters.ts";

const [option] = process.argv.slice(2);
const driver = memoryDriver();
const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });

// The memory driver does not flush, so commits are counted instead.
answerWithCounters(() => driver.commits);

for await (const state of server.states()) {
  if (state.type !== "serving") continue;
  const address = option === "attach" ? await attach() : server.address;
  process.send?.({ address });
  break;
}

/** Serves the same methods on grpc-js too. */
async function attach(): Promise<string> {
  const { Server, ServerCredentials } = await import("@grpc/grpc-js");
  const other = new Server();
  server.attach(other);
  const bind = promisify(other.bindAsync.bind(other));
  return `127.0.0.1:${await bind("127.0.0.1:0", ServerCredentials.createInsecure())}`;
}
