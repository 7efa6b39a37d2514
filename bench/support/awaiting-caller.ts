/**
 * Callers that behave like an application: each awaits one timestamp or sequence number at a time.
 * The same code calls both sides of a ratio.
 */
import { type Caller, type CallFigures, type Load, runAtRate } from "./sides.ts";

/**
 * At most this many callers time their calls and check that the numbers increase. At millions of
 * calls per second, reading the clock for every call would distort the result.
 */
const TIMED_MAX = 64;
const TIMED_PER_SECOND_MAX = 1_000_000;

export class AwaitingCaller implements Caller {
  readonly #ask: () => Promise<bigint>;
  readonly #close: () => Promise<void>;

  constructor(ask: () => Promise<bigint>, close: () => Promise<void>) {
    this.#ask = ask;
    this.#close = close;
  }

  /** @throws the error of the first failed call, or RangeError if the numbers do not increase */
  async run({ callers, seconds, perSecond }: Load): Promise<CallFigures> {
    const ask = this.#ask;
    if (perSecond !== undefined) return runAtRate(ask, perSecond, seconds);
    const latenciesUs = new Float64Array(Math.ceil(TIMED_PER_SECOND_MAX * seconds));
    let calls = 0;
    let timedCalls = 0;
    let over = false;
    const plain = async (): Promise<void> => {
      while (!over) {
        await ask();
        calls += 1;
      }
    };
    const timed = async (): Promise<void> => {
      let last = -1n;
      for (let before = performance.now(); !over;) {
        const number = await ask();
        const after = performance.now();
        latenciesUs[timedCalls++] = (after - before) * 1000;
        before = after;
        if (number <= last) throw new RangeError(`${number} came after ${last}`);
        last = number;
      }
    };
    const began = performance.now();
    const timer = setTimeout(() => {
      over = true;
    }, seconds * 1000);
    try {
      await Promise.all(
        Array.from({ length: callers }, (_, index) => (index < TIMED_MAX ? timed() : plain())),
      );
    } finally {
      over = true;
      clearTimeout(timer);
    }
    return {
      calls: calls + timedCalls,
      seconds: (performance.now() - began) / 1000,
      latenciesUs: latenciesUs.subarray(0, timedCalls),
    };
  }

  async close(): Promise<void> {
    await this.#close();
  }
}
