import fc from "fast-check";
import { beforeEach } from "vitest";

/**
 * Gives each test of a file the default global settings of fast-check, which it may change.
 * `checkMachine` obeys these settings, test files share a process, and a run of the mutants turns
 * shrinking off as soon as any file has imported `property.ts`.
 */
export function isolateFastCheckSettings(): void {
  beforeEach(() => {
    const original = fc.readConfigureGlobal();
    fc.resetConfigureGlobal();
    return () => fc.configureGlobal(original);
  });
}
