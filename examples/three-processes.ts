/** What the application examples share: a JSON server, and three processes to run it on. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type AppNode, type Machines, OracleError, startNode } from "tsoracle/app";
import { freePorts } from "./free-ports.ts";

/** Handlers by method and path. The signal is aborted when the client disconnects. */
type Routes = Record<string, (body: never, signal: AbortSignal) => Promise<unknown>>;

const BODY_BYTES_MAX = 64 * 1024;
/** Every other code is temporary or an unknown outcome, and becomes 503: retry on any node. */
const STATUS_OF_CODE: Record<string, number> = {
  TSO_INVALID_ARGUMENT: 400,
  TSO_COMMAND_REFUSED: 422,
  TSO_COMMAND_FAILED: 500,
};

/** Runs one node and its HTTP API. The process has the arguments ID PEERS DIRECTORY HTTP_PORT. */
export async function serve<M extends Machines>(
  machines: M,
  createRoutes: (node: AppNode<M>) => Routes,
): Promise<void> {
  const [id, peers, directory = "", port] = process.argv.slice(2);
  const node = await startNode({ id: Number(id), peers, directory, machines });
  const routes: Routes = { ...createRoutes(node), "GET /role": async () => node.status().role };
  createServer(async (request, response) => {
    const reply = (status: number, body: unknown) =>
      void response.writeHead(status).end(JSON.stringify(body ?? null));
    const disconnected = new AbortController();
    response.on("close", () => disconnected.abort());
    const handle = routes[`${request.method} ${request.url}`];
    if (handle === undefined) return reply(404, { error: "unknown route" });
    try {
      let body = Buffer.alloc(0);
      for await (const chunk of request) {
        body = Buffer.concat([body, chunk]);
        if (body.length > BODY_BYTES_MAX) return reply(413, { error: "the body is too large" });
      }
      reply(200, await handle(JSON.parse(body.toString() || "{}") as never, disconnected.signal));
    } catch (error) {
      if (!(error instanceof OracleError)) return reply(400, { error: String(error) });
      reply(STATUS_OF_CODE[error.code] ?? 503, { error: error.detail });
    }
  }).listen(Number(port), "127.0.0.1");
  process.on("disconnect", () => process.exit()); // exit with the parent process
  await node.done; // rejects if the node fails, which exits the process
}

/** Starts three processes of `program`, which calls `serve`. They end when this process exits. */
export async function startProcesses(program: string) {
  const root = mkdtempSync(`${tmpdir()}/tsoracle-example-`);
  const ports = await freePorts(6);
  const ids = [1, 2, 3];
  const peers = ids.map((id) => `${id}=127.0.0.1:${ports[id + 2]}`).join(",");
  const children = new Map<number, ChildProcess>();
  process.on("SIGINT", () => process.exit(130));
  process.on("exit", () => {
    for (const child of children.values()) child.kill("SIGKILL");
    rmSync(root, { recursive: true, maxRetries: 10 });
  });

  function start(id: number, env: Record<string, string> = {}): void {
    const args = [`${id}`, peers, `${root}/${id}`, `${ports[id - 1]}`];
    const child = fork(fileURLToPath(program), args, { env: { ...process.env, ...env } });
    child.on("exit", (code) => code !== null && process.exit(1)); // it failed unexpectedly
    children.set(id, child);
  }

  /** Replaces a running node, and waits until its HTTP API responds. */
  async function restart(id: number, env: Record<string, string>): Promise<void> {
    const child = children.get(id);
    if (child?.kill("SIGKILL")) await once(child, "exit");
    start(id, env);
    await send("GET /role", undefined, id);
  }

  let turn = 0;
  /** Sends a request to the nodes in turn, or just to the node `only`, until one handles it. */
  async function send<T>(route: string, body?: object, only?: number): Promise<T> {
    const [method = "", path] = route.split(" ");
    for (const endsAt = Date.now() + 60_000; Date.now() < endsAt; await setTimeout(50)) {
      const url = `http://127.0.0.1:${ports[(only ?? (turn++ % 3) + 1) - 1]}${path}`;
      const answer = await fetch(url, { method, body: body ? JSON.stringify(body) : null })
        .then(async (response) => ({ status: response.status, text: await response.text() }))
        .catch(() => undefined);
      if (answer?.status === 200) return JSON.parse(answer.text);
      if (answer !== undefined && answer.status !== 503)
        throw new Error(`${answer.status} ${JSON.parse(answer.text).error}`);
    }
    throw new Error(`no node handled ${route} within 60 s`);
  }

  async function findLeader(): Promise<number> {
    for (; ; await setTimeout(50))
      for (const id of ids) if ((await send("GET /role", undefined, id)) === "leader") return id;
  }

  for (const id of ids) start(id);
  const kill = (id: number) => children.get(id)?.kill("SIGKILL");
  return { ids, start, restart, send, findLeader, kill };
}
