/** Runs nginx and HAProxy with the configurations that the manual shows. */
import { ok } from "node:assert";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { delimiter, join } from "node:path";
import { readFile } from "../../../test/support/manual.ts";
import type { Processes, Running } from "../../../test/support/processes/server-process.ts";
import { until } from "../../../test/support/until.ts";

export type ProxyName = "nginx" | "haproxy";

/** Debian keeps both programs out of an ordinary user's PATH. */
const env = { PATH: [process.env["PATH"], "/usr/sbin"].join(delimiter) };

export function readConfiguration(page: string, name: ProxyName): string {
  const shown = new RegExp(`\`\`\`${name}\n([^\`]*)\`\`\``).exec(readFile(page))?.[1];
  ok(shown !== undefined, `${page} has no configuration for ${name}`);
  return shown;
}

/** Starts a proxy in the foreground, and waits until it listens on `port`. */
export async function startProxy(
  processes: Processes,
  name: ProxyName,
  configuration: string,
  port: number,
): Promise<Running> {
  const folder = processes.directory();
  const file = join(folder, "proxy.conf");
  writeFileSync(file, name === "nginx" ? completeNginx(configuration) : configuration);
  const args = name === "nginx" ? ["-p", folder, "-c", file, "-e", "stderr"] : ["-db", "-f", file];
  const proxy = processes.start(args, { program: name, env });
  await until(`${name} listens`, async () => {
    if (proxy.isOver) throw new Error(`${name} has exited: ${(await proxy.ended).stderr}`);
    const socket = connect(port, "127.0.0.1");
    const connected = await once(socket, "connect").catch(() => undefined);
    socket.destroy();
    return connected;
  });
  return proxy;
}

function completeNginx(http: string): string {
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path temp;`,
  );
  return `daemon off; master_process off; pid nginx.pid; error_log stderr;
    events { worker_connections 1024; }
    http { access_log access.log; ${paths.join(" ")} ${http} }`;
}
