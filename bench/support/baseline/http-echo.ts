/**
 * A bare `node:http` server that echoes the body of every request. Runs as a child process of the
 * benchmark.
 *
 *     node --import tsx bench/support/baseline/http-echo.ts
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { answerWithCounters } from "../counters.ts";

const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
  const chunks: Buffer[] = [];
  request.on("data", (chunk: Buffer) => chunks.push(chunk));
  request.on("end", () => {
    const body = Buffer.concat(chunks).toString();
    const length = Buffer.byteLength(body);
    response.writeHead(200, { "content-type": "application/json", "content-length": length });
    response.end(body);
  });
});
server.listen(0, "127.0.0.1", () => {
  process.send?.({ address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
});
answerWithCounters();
