/**
 * A bare TCP server that echoes every byte. Runs as a child process of the benchmark.
 *
 *     node --import tsx bench/support/baseline/tcp-echo.ts
 */
import { type AddressInfo, createServer } from "node:net";
import { answerWithCounters } from "../counters.ts";

const server = createServer({ noDelay: true }, (socket) => {
  socket.on("data", (bytes) => socket.write(bytes));
});
server.listen(0, "127.0.0.1", () => {
  process.send?.({ address: `127.0.0.1:${(server.address() as AddressInfo).port}` });
});
answerWithCounters();
