/** Bounds for the times that an operator enters. */
import { SERVER_RANGES } from "../oracle/server-ranges.ts";

/** A time before the year 2000 was probably given in the wrong unit. */
export const EARLIEST_MS: number = Date.UTC(2000);

/** A clock that is further ahead of the stored state is probably wrong. */
export const CLOCK_JUMP_MS: number = SERVER_RANGES.maxClockJumpMs.default;
