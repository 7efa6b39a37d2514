/**
 * The routes of the service, which have no authentication. After a 503, repeat the request.
 *
 *     PUT /invoices/ORDER       returns the order's invoice number
 *     GET /backup               returns the ledger and the oracle, for recover.ts
 *     POST /republish?from=N    publishes the invoices from number N again
 *     POST /lead                makes this process the leader
 */
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { Host } from "./host.ts";
import { type Publish, republish } from "./outbox.ts";

const FORWARDED = "x-forwarded-to-leader";
const FORWARD_MS = 15_000;
const USAGE =
  "use PUT /invoices/ORDER with 1 to 128 letters, digits, - or _, GET /backup, POST /republish?from=NUMBER or POST /lead";

interface Reply {
  readonly status: number;
  /** Anything but bytes is sent as JSON. */
  readonly body: unknown;
}

/** @param findLeader returns the leader's address while this host follows one */
export function createInvoiceServer(
  host: Host,
  publish: Publish,
  findLeader: () => string | undefined,
): Server {
  async function answer({ method, url, headers }: IncomingMessage): Promise<Reply> {
    const route = `${method} ${url}`;
    const [, order] = /^PUT \/invoices\/([\w-]{1,128})$/.exec(route) ?? [];
    if (order !== undefined) {
      // A request is forwarded only once, because two hosts can each take the other for the leader.
      const leader = headers[FORWARDED] === undefined ? findLeader() : undefined;
      return leader === undefined ? issue(host, order) : forward(leader, order);
    }
    const [, from] = /^POST \/republish\?from=(\d{1,15})$/.exec(route) ?? [];
    if (from !== undefined) {
      return { status: 200, body: { published: await republish(host, publish, Number(from)) } };
    }
    if (route === "GET /backup") return { status: 200, body: await host.log.backup() };
    if (route === "POST /lead") {
      await host.log.lead();
      return { status: 200, body: { role: "leader" } };
    }
    return { status: 404, body: { error: USAGE } };
  }

  return createServer(async (request, response) => {
    const { status, body } = await answer(request).catch((error) => ({
      status: 503,
      body: { error: `${error.message}: repeat the request` },
    }));
    const isBinary = body instanceof Uint8Array;
    const type = isBinary ? "application/octet-stream" : "application/json";
    response.writeHead(status, { "content-type": type });
    response.end(isBinary ? body : `${JSON.stringify(body)}\n`);
  });
}

async function issue(host: Host, order: string): Promise<Reply> {
  const number = await host.issue(order, { publishes: true });
  if (number !== undefined) return { status: 200, body: { order, number } };
  throw new Error(host.ledger.isOutboxFull ? "the outbox is full" : "no leader has answered");
}

async function forward(leader: string, order: string): Promise<Reply> {
  const reply = await fetch(`http://${leader}/invoices/${order}`, {
    method: "PUT",
    headers: { [FORWARDED]: "true" },
    signal: AbortSignal.timeout(FORWARD_MS),
  });
  return { status: reply.status, body: await reply.json() };
}
