/**
 * Forwards TCP connections to loopback ports, and delays each direction. Runs as a child process of
 * the benchmark, and reports its ports in the order of the targets.
 *
 *     node --import tsx bench/support/arrivals/delay-proxy.ts DELAY_MS PORT...
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { Alarm, readClock } from "./alarm.ts";

const [delayMs = 0, ...targets] = process.argv.slice(2).map(Number);
const alarm = await Alarm.start();
const ports = await Promise.all(targets.map(listen));
process.on("disconnect", () => process.exit());
process.send?.({ ports });

async function listen(port: number): Promise<number> {
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: "127.0.0.1", port, noDelay: true });
    forward(near, far);
    forward(far, near);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

function forward(from: Socket, to: Socket): void {
  const later = (run: () => void): void => alarm.at(readClock() + delayMs, run);
  from.on("data", (chunk) => later(() => to.write(chunk)));
  from.on("close", () => later(() => to.destroy()));
  from.on("error", () => undefined); // The socket closes next.
}
