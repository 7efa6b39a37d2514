/**
 * Connects to the first of a host's addresses that answers (RFC 8305). Node's `autoSelectFamily`
 * closes each attempt when it starts the next, so it fails on a link with a long round trip.
 */
import { isIP, Socket } from "node:net";
import { isError, messageOf } from "../base/errors.ts";
import { nextTick } from "../platform/schedulers.ts";

export type TcpResult =
  | { readonly type: "connected"; readonly socket: Socket }
  | { readonly type: "failed"; readonly error: Error };

/** How long to wait for one address before also trying the next, in ms. */
const NEXT_ADDRESS_MS = 500;

/**
 * Calls `done` once, asynchronously. Returns a function that cancels the attempt.
 * @param addresses at least one IP address
 */
export function connectToAny(
  addresses: readonly string[],
  port: number,
  done: (result: TcpResult) => void,
): () => void {
  const untried = alternateFamilies(addresses);
  const connecting = new Set<Socket>();
  const errors: Error[] = [];
  let timer: NodeJS.Timeout | undefined;

  const cancel = (): void => {
    clearTimeout(timer);
    for (const socket of connecting) socket.destroy();
    connecting.clear();
  };

  const tryNext = (): void => {
    clearTimeout(timer);
    const host = untried.shift();
    if (host === undefined) return;
    if (untried.length > 0) timer = setTimeout(tryNext, NEXT_ADDRESS_MS);
    const socket = new Socket().setNoDelay(true);
    connecting.add(socket);
    const onError = (error: Error): void => {
      if (!connecting.delete(socket)) return;
      errors.push(error);
      if (errors.length < addresses.length) tryNext();
      else done({ type: "failed", error: errors.length > 1 ? new AggregateError(errors) : error });
    };
    socket.on("error", onError).once("connect", () => {
      connecting.delete(socket);
      cancel();
      done({ type: "connected", socket: socket.off("error", onError) });
    });
    try {
      socket.connect({ host, port });
    } catch (error) {
      const failure = isError(error) ? error : new Error(messageOf(error));
      nextTick(() => onError(failure)); // the port is out of range
    }
  };

  tryNext();
  return cancel;
}

/** Alternates between IPv4 and IPv6, because a network may drop all traffic of one family. */
function alternateFamilies(addresses: readonly string[]): string[] {
  const family = isIP(addresses[0] ?? "");
  const preferred = addresses.filter((address) => isIP(address) === family);
  const others = addresses.filter((address) => isIP(address) !== family);
  return addresses
    .flatMap((_, index) => [preferred[index], others[index]])
    .filter((address) => address !== undefined);
}
