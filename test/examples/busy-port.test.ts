/** The examples that choose ports, when one of those is no longer free. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { ROOT, readFile } from "../support/manual.ts";
import { isNightly } from "../support/seeds.ts";
import { isMissing, TOOLS_ENV } from "../support/tools.ts";

/** `ports` has an index into the result of `freePorts` for each kind of listener. */
const EXAMPLES = [
  { name: "replicated-map", ports: [3, 0], tools: [] },
  { name: "paxos-piggyback", ports: [3, 0], tools: [] },
  { name: "paxos-standalone", ports: [0, 3], tools: [] },
  { name: "snapshot-isolation", ports: [3, 0], tools: [] },
  { name: "invoicing/demo", ports: [0, 3], tools: [] },
  { name: "on-etcd", ports: [0, 6], tools: ["etcd"] },
  { name: "on-postgres", ports: [1], tools: ["postgres"] },
  { name: "bring-your-own-log/main", ports: [0, 3], tools: ["nats-server"] },
  { name: "bring-your-own-log/local-brokers", ports: [3, 0], tools: ["nats-server"] },
] as const;

for (const { name, ports, tools } of EXAMPLES) {
  const isSkipped = process.platform !== "linux" || tools.some((tool) => isMissing(tool));
  test.skipIf(isSkipped).each(ports.slice(0, isNightly ? undefined : 1))(
    `${name} exits and leaves no process if its port %i is busy`,
    async (index) => {
      const args = ["--import", "tsx", "--import", keepPort(index), `examples/${name}.ts`];
      const example = spawn(process.execPath, args, { cwd: ROOT, env: TOOLS_ENV, detached: true });
      const group = Number(example.pid);
      onTestFinished(() => {
        if (isRunning(group)) process.kill(-group, "SIGKILL");
      });
      const errors = text(example.stderr);
      expect(await once(example, "exit")).toEqual([1, null]);
      await expect.poll(() => isRunning(group)).toBe(false);
      expect(await errors).toMatch(/EADDRINUSE|in use/);
    },
  );
}

test("no example asks for ports twice, which could return the same port", () => {
  const files = readdirSync(`${ROOT}/examples`, { recursive: true, encoding: "utf8" });
  const count = (file: string) => readFile(`examples/${file}`).split("freePorts(").length - 1;
  expect(files.filter((file) => file.endsWith(".ts") && count(file) > 1)).toEqual([]);
});

/** Returns a module that keeps one of the ports open. It has no effect in forked children. */
function keepPort(index: number): string {
  return `data:text/javascript,${encodeURIComponent(`
    import { Server } from "node:net";
    const { close } = Server.prototype;
    let closed = 0;
    Server.prototype.close = function (done) {
      if (process.send || closed++ !== ${index}) return close.call(this, done);
      this.unref().on("connection", (socket) => socket.destroy());
      done();
    };`)}`;
}

/** Ignores zombies, which a container may never reap. */
function isRunning(group: number): boolean {
  const living = new RegExp(`\\) [^Z] \\d+ ${group} `);
  return readdirSync("/proc").some((pid) => {
    try {
      return /^\d+$/.test(pid) && living.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
    } catch {
      return false; // The process has just ended.
    }
  });
}
