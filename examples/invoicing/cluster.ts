/** Runs the service on three local processes, and calls it as a client would. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { freePorts } from "../free-ports.ts";
import type { Invoice } from "./service.ts";

const COMMAND = new URL("bin/tsoracle.js", import.meta.resolve("tsoracle/package.json"));
const WAIT_MS = 60_000;

/** Repeats `attempt` until it returns a value. */
export async function poll<T>(what: string, attempt: () => Promise<T | undefined>): Promise<T> {
  for (const endsAt = Date.now() + WAIT_MS; Date.now() < endsAt; await setTimeout(50)) {
    const value = await attempt();
    if (value !== undefined) return value;
  }
  throw new Error(`waited ${WAIT_MS} ms for ${what}`);
}

/** Uses `node:http`, because `fetch` does not work under Wine, where this example is tested too. */
async function call(method: string, url: string, body?: object) {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { method }, resolve).on("error", reject).end(JSON.stringify(body));
  });
  return { status: response.statusCode, text: await text(response) };
}

/** The processes end, and their files are removed, when this process exits. */
export async function startCluster(reportsUrl = "") {
  const root = mkdtempSync(`${tmpdir()}/tsoracle-example-`);
  const ports = await freePorts(9);
  const ids = [1, 2, 3];
  const children = new Map<number, ChildProcess>();
  process.on("SIGINT", () => process.exit(130));
  process.on("SIGTERM", () => process.exit(143));
  process.prependListener("exit", () => {
    for (const child of children.values()) child.kill("SIGKILL");
    rmSync(root, { recursive: true, maxRetries: 10 });
  });

  function start(id: number): void {
    const env = {
      ...process.env,
      TSORACLE_APP: fileURLToPath(new URL("main.ts", import.meta.url)),
      TSORACLE_NODE_ID: `${id}`,
      TSORACLE_PEERS: ids.map((each) => `${each}=127.0.0.1:${ports[each + 2]}`).join(","),
      TSORACLE_TSO_PEERS: ids.map((each) => `${each}=127.0.0.1:${ports[each + 5]}`).join(","),
      TSORACLE_DATA_DIR: `${root}/${id}`,
      TSORACLE_ARCHIVE_DIR: `${root}/${id}-archive`,
      TSORACLE_NO_METRICS: "true",
      TSORACLE_LOG: "warn",
      HOST: "127.0.0.1",
      PORT: `${ports[id - 1]}`,
      REPORTS_URL: reportsUrl,
    };
    const child = fork(COMMAND, ["serve", "paxos"], { env, silent: true });
    child.stdout?.resume(); // A full pipe would block the node.
    // Warnings about unreachable peers are expected while nodes start and are killed.
    if (child.stderr)
      createInterface(child.stderr).on("line", (line) => {
        if (!line.includes('"peer-problem"')) console.error(line);
      });
    child.on("close", (code) => code !== null && process.exit(1)); // It was not killed, but failed.
    children.set(id, child);
  }

  async function kill(id: number): Promise<void> {
    const child = children.get(id);
    if (child?.kill("SIGKILL")) await once(child, "exit");
  }

  let turn = 0;
  /** Sends a request to the nodes in turn, or just to the node `only`, until one handles it. */
  function send<T>(route: string, body?: object, only?: number): Promise<T> {
    const [method = "", path] = route.split(" ");
    return poll(route, async () => {
      const url = `http://127.0.0.1:${ports[(only ?? (turn++ % 3) + 1) - 1]}${path}`;
      const answer = await call(method, url, body).catch(() => undefined);
      if (answer === undefined || answer.status === 503) return undefined;
      if (answer.status !== 200) throw new Error(`${answer.status} ${answer.text}`);
      return JSON.parse(answer.text);
    });
  }

  /** Reads all pages of a customer's invoices. */
  async function list(tenant: string, customer: string, only?: number): Promise<Invoice[]> {
    const invoices: Invoice[] = [];
    for (let query = ""; ; ) {
      const route = `GET /${tenant}/customers/${customer}/invoices${query}`;
      const page = await send<{ invoices: Invoice[]; next?: string }>(route, undefined, only);
      invoices.push(...page.invoices);
      if (page.next === undefined) return invoices;
      query = `?token=${page.next}`;
    }
  }

  function findLeader(): Promise<number> {
    return poll("a leader", async () => {
      const roles = await Promise.all(ids.map((id) => send("GET /role", undefined, id)));
      return ids[roles.indexOf("leader")];
    });
  }

  for (const id of ids) start(id);
  return { ids, start, kill, send, list, findLeader };
}
