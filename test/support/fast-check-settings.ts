import * as fc from "fast-check";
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

/** Installs a global plugin until the result is disposed. fast-check itself cannot remove one. */
export function usePlugin(plugin: fc.UniversalPlugin): Disposable {
  let isInUse = true;
  fc.installGlobalPlugin((index: number, store: fc.PluginStore) =>
    isInUse ? plugin(index, store) : {},
  );
  return {
    [Symbol.dispose]() {
      isInUse = false;
    },
  };
}
