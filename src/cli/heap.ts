/** How V8 collects garbage in a server's own process. The library leaves that to its host. */
import { setFlagsFromString } from "node:v8";

const FLAG = "--heap-growing-percent";

/**
 * Lets the heap double between two collections of all of it, unless Node was started with another
 * value. V8 counts new buffers against the heap's room, but chooses that room by the rate of new
 * objects alone. So it leaves 8 MiB to a node that passes on long entries, and collects the whole
 * heap twice a second, in a fifth of the node's time.
 */
export function leaveRoomForBuffers(): void {
  const isChosen = process.execArgv.some((flag) => flag.replaceAll("_", "-").startsWith(FLAG));
  if (!isChosen) setFlagsFromString(`${FLAG}=100`);
}
