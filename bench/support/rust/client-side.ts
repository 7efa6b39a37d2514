import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Served } from "../served.ts";
import { openSide, type RunFigures, type Side } from "../sides.ts";
import { RUST_CLIENT } from "./programs.ts";

/** Calls a server with Rust tsoracle's client, by way of the program in `client/`. */
export function rustClientSide(method: "ts" | "seq", served: Served): Promise<Side> {
  return openSide(method === "ts" ? "timestamps" : "numbers", served, async (address) => {
    const child = spawn(RUST_CLIENT, [method, `http://${address}`], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const ended = once(child, "exit");
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return {
      run: async ({ callers, seconds }) => {
        child.stdin.write(`${callers} ${seconds}\n`);
        const { done, value } = await lines.next();
        if (done) throw new Error(`${RUST_CLIENT} exited unexpectedly`);
        return { ...(JSON.parse(value) as Omit<RunFigures, "cpuUs">), cpuUs: Number.NaN };
      },
      close: async () => {
        child.stdin.end();
        await ended;
      },
    };
  });
}
