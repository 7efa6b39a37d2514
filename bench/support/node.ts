import { promisify } from "node:util";
import { type ConsensusDriver, type Disk, fileDriver, memoryDriver, nodeDisk } from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { answerWithCounters } from "./counters.ts";
import { ACCESS } from "./token.ts";

interface Counted {
  readonly driver: ConsensusDriver;
  readonly flushes: () => number;
}

const [kind, directory = "", option] = process.argv.slice(2);
const { driver, flushes } = kind === "memory" ? onMemory() : await onFile();
const MANY = { max: 10_000_000 };
const claims = option === "once" ? { ...MANY, maxSessions: 0 } : MANY;
const server = await OracleServer.start({
  driver,
  claims,
  listen: "127.0.0.1:0",
  access: option === "access" ? ACCESS : undefined,
  httpListen: option === "http" ? "127.0.0.1:0" : undefined,
});

answerWithCounters(flushes);

for await (const state of server.states()) {
  if (state.type !== "serving") continue;
  const address = option === "attach" ? await attach() : (server.httpAddress ?? server.address);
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

/** The memory driver does not flush, so commits are counted instead. */
function onMemory(): Counted {
  const memory = memoryDriver();
  return { driver: memory, flushes: () => memory.commits };
}

async function onFile(): Promise<Counted> {
  let count = 0;
  const disk: Disk = {
    ...nodeDisk,
    createDurable: async (path) => {
      const file = await nodeDisk.createDurable(path);
      return {
        write: (bytes, position) => {
          count += 1;
          return file.write(bytes, position);
        },
        close: () => file.close(),
      };
    },
  };
  return { driver: await fileDriver({ directory, disk }), flushes: () => count };
}
