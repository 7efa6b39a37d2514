/**
 * Recognises code that a callback is waiting for, by the asynchronous stack trace.
 * `AsyncLocalStorage` would slow down every promise of the process, and makes it unsafe to stop a
 * command at its time limit.
 */

let markers = 0;

export class CallMarker {
  /** Calls `callback` and awaits its result, in a function whose name is unique in the process. */
  readonly run = async (callback: () => unknown): Promise<void> => {
    await callback();
  };

  constructor() {
    markers += 1;
    Object.defineProperty(this.run, "name", { value: `tsoracle callback ${markers}` });
  }

  /**
   * Whether a callback of `run` has called the running code, or awaits it. It is false if the
   * runtime cannot trace the promises between them.
   */
  get isInside(): boolean {
    const { prepareStackTrace, stackTraceLimit } = Error;
    const listNames = (_: Error, sites: readonly NodeJS.CallSite[]) =>
      sites.map((site) => site.getFunctionName());
    // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
    Reflect.set(Error, "prepareStackTrace", listNames);
    Reflect.set(Error, "stackTraceLimit", Number.POSITIVE_INFINITY);
    try {
      const names: unknown = new Error().stack;
      return Array.isArray(names) && names.includes(this.run.name);
    } finally {
      Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
      Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
    }
  }
}
