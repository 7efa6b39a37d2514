/** Virtual time behind the timer interfaces of the server and of the client. */
import type { ClientTimers } from "../../client/timers.ts";
import type { PeerTimers } from "../../paxos/transport/wire.ts";
import type { Timers } from "../../server/shared/timers.ts";

/** The date at which virtual time begins, ms since 1970. */
export const WALL_MS = 1_800_000_000_000;

export function serverTimers(timers: PeerTimers): Timers {
  return {
    now: () => timers.now(),
    soon: (run) => timers.soon(run),
    every: (ms, run) => {
      let stop = (): void => undefined;
      const next = (): void => {
        stop = timers.after(ms, next);
        run();
      };
      stop = timers.after(ms, next);
      return () => stop();
    },
    wait: (ms, signal) =>
      new Promise((resolve) => {
        const stop = timers.after(ms, resolve);
        signal.addEventListener(
          "abort",
          () => {
            stop();
            resolve();
          },
          { once: true },
        );
      }),
  };
}

export function clientTimers(timers: PeerTimers): ClientTimers {
  return {
    now: () => timers.now(),
    wall: () => WALL_MS + timers.now(),
    after: (ms, _, run) => timers.after(ms, run),
  };
}
