/** Loads fast-check, an optional peer dependency that only the kit's property tests need. */
import type * as FastCheckModule from "fast-check";
import { invalidOption } from "../../lib/base/errors.ts";
import { warnOnce } from "../../lib/platform/warnings/warn-once.ts";

/** A generator of fast-check, such as `fc.string()`. */
export interface Arbitrary<T> {
  generate(...args: never[]): { readonly value: T };
}

/** @internal */
export type FastCheck = typeof FastCheckModule;

/** @internal */
export function isGenerator<T>(value: unknown): value is FastCheckModule.Arbitrary<T> {
  return typeof Object(value).generate === "function";
}

const INSTALL_FAST_CHECK = "npm install --save-dev fast-check@5";

/**
 * @param caller the function that messages name
 * @internal
 */
export async function importFastCheck(caller: string): Promise<FastCheck> {
  // Only within `try` does every bundler accept a package that is not installed.
  try {
    const fc = await import("fast-check");
    checkVersion(caller, fc.__version);
    return fc;
  } catch (cause) {
    throw invalidOption(`${caller} needs fast-check: ${INSTALL_FAST_CHECK}`, { cause });
  }
}

/** Another release is not refused, because an older one can work. */
function checkVersion(caller: string, version: string | undefined): void {
  if (/^[345]\./.test(version ?? "")) return;
  warnOnce(
    "TSO_UNSUPPORTED_CLIENT",
    `${caller} supports fast-check 3 to 5, but ${version ?? "an unknown release"} is installed, with which it may fail or check fewer cases: ${INSTALL_FAST_CHECK}`,
  );
}

/**
 * Runs a property, and returns its report instead of throwing.
 * @internal
 */
export async function runProperty<T>(
  fc: FastCheck,
  cases: FastCheckModule.Arbitrary<T>,
  parameters: FastCheckModule.Parameters<[T]>,
  predicate: (each: T) => Promise<void>,
): Promise<FastCheckModule.RunDetails<[T]>> {
  type Report = FastCheckModule.RunDetails<[T]>;
  const property = fc.asyncProperty<[T]>(cases, predicate);
  // Releases 3 and 4 return the report from `check`. Release 5 passes it only to plugins.
  const { check } = Object(fc);
  if (typeof check === "function") return check(property, parameters);
  const reports: Report[] = [];
  const plugin = () => ({ onAllRunsComplete: (each: Report) => void reports.push(each) });
  await fc.assert(property, { ...parameters, plugins: [plugin] }).catch((error: unknown) => {
    if (!reports[0]?.failed) throw error;
  });
  const [report] = reports;
  if (report === undefined) {
    throw invalidOption(`fast-check ${fc.__version} reported no result: ${INSTALL_FAST_CHECK}`);
  }
  return report;
}
