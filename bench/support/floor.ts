/** The minimum cost of a call: the round trips and the flush that it needs, and nothing else. */
import { once } from "node:events";
import { closeSync, fdatasyncSync, mkdirSync, openSync, writeSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { start } from "./served.ts";
import { runCalls, type Side } from "./sides.ts";

export interface Floor {
  /** Consecutive round trips over TCP to another process. */
  readonly echoes: number;
  readonly hasFlush: boolean;
}

const MESSAGE = Buffer.alloc(32, 1);
const RECORD = Buffer.alloc(512, 1);
/** The file is written in advance, so that a flush does not have to update its size. */
const FILE_BYTES = 1024 * 1024;

/** Makes one call at a time, whatever the load. Creates `directory`. */
export async function floorSide({ echoes, hasFlush }: Floor, directory: string): Promise<Side> {
  const server = await start({ script: "baseline/tcp-echo.ts" });
  const [host, port] = server.address.split(":");
  const socket = connect({ host, port: Number(port), noDelay: true });
  await once(socket, "connect");
  let onEcho = (): void => undefined;
  socket.on("data", () => onEcho());

  mkdirSync(directory, { recursive: true });
  const file = openSync(join(directory, "floor"), "w");
  writeSync(file, Buffer.alloc(FILE_BYTES));
  fdatasyncSync(file);
  let position = 0;

  const call = async (): Promise<void> => {
    for (let echo = 0; echo < echoes; echo++) {
      await new Promise<void>((resolve) => {
        onEcho = resolve;
        socket.write(MESSAGE);
      });
    }
    if (!hasFlush) return;
    writeSync(file, RECORD, 0, RECORD.length, position);
    fdatasyncSync(file);
    position = (position + RECORD.length) % FILE_BYTES;
  };
  await runCalls(call, { callers: 1, seconds: 0.5 });
  return {
    unit: "rpc",
    kind: "floor",
    measure: async (load) => {
      // So little code needs less time than the side that it is compared with.
      const { calls, seconds, p50Us, p99Us } = await runCalls(call, {
        callers: 1,
        seconds: load.seconds / 4,
      });
      return {
        calls,
        perSecond: calls / seconds,
        p50Us,
        p99Us,
        flushesPerRequest: Number(hasFlush),
        otherCores: Number.NaN,
      };
    },
    close: async () => {
      socket.end();
      await once(socket, "close");
      closeSync(file);
      await server.close();
    },
  };
}
