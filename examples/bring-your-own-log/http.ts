/** `PUT /invoices/ORDER` returns the order's invoice number. After a 503, repeat it on any process. */
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { Host } from "./host.ts";

const FORWARDED = "x-forwarded-to-leader";
const FORWARD_MS = 15_000;

/** @param findLeader returns the leader's address while this host follows one */
export function createInvoiceServer(host: Host, findLeader: () => string | undefined): Server {
  async function answer({ method, url = "", headers }: IncomingMessage) {
    const [, order] = /^\/invoices\/([\w-]{1,128})$/.exec(url) ?? [];
    if (method !== "PUT" || order === undefined) {
      const error = "use PUT /invoices/ORDER, with 1 to 128 letters, digits, - or _";
      return { status: 404, body: { error } };
    }
    const leader = findLeader();
    // A request is forwarded only once, because two hosts can each take the other for the leader.
    if (leader !== undefined && headers[FORWARDED] === undefined) {
      const reply = await fetch(`http://${leader}${url}`, {
        method,
        headers: { [FORWARDED]: "true" },
        signal: AbortSignal.timeout(FORWARD_MS),
      });
      return { status: reply.status, body: await reply.json() };
    }
    const number = await host.issue(order, { publishes: true });
    if (number !== undefined) return { status: 200, body: { order, number } };
    throw new Error(host.ledger.isOutboxFull ? "the outbox is full" : "no leader has answered");
  }

  return createServer(async (request, response) => {
    const { status, body } = await answer(request).catch((error) => ({
      status: 503,
      body: { error: `${error.message}: repeat the request` },
    }));
    response.writeHead(status, { "content-type": "application/json" });
    response.end(`${JSON.stringify(body)}\n`);
  });
}
