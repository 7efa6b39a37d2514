import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import {
  appendFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { applyEdits, type Mutant } from "../../../test/mutants/mutant.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
/** A mutant may cause an endless loop. A run that is stopped for it has not killed the mutant. */
const TIMEOUT_MS = 15 * 60_000;
/** What the tests and the simulations need. */
const COPIED = [
  "src",
  "scripts",
  "test",
  "examples",
  "docs",
  "deploy",
  "fuzz",
  "proto",
  "bin",
  "package.json",
  "tsconfig.json",
  "tsconfig.build.json",
  "tsconfig.programs.json",
  "vitest.config.ts",
];

/** A copy of the repository, to which one mutant at a time is applied. */
export class Copy {
  readonly folder: string;
  readonly hasAssertions: boolean;
  /** A silenced assertion creates this file instead of throwing, in whichever process it fails. */
  readonly #marker: string;

  constructor(folder: string, { hasAssertions }: { readonly hasAssertions: boolean }) {
    this.folder = folder;
    this.hasAssertions = hasAssertions;
    this.#marker = join(folder, "assertion-failed");
    for (const part of COPIED) cpSync(join(root, part), join(folder, part), { recursive: true });
    symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
    // Any counterexample kills a mutant, so shrinking it would only take time.
    appendFileSync(
      join(folder, "test/support/property.ts"),
      "fc.configureGlobal({ endOnFailure: true });\n",
    );
    if (!hasAssertions) this.#silenceAssertions();
  }

  /** Whether a silenced assertion has failed since a mutant was last applied. */
  hasFailedAssertion(): boolean {
    return existsSync(this.#marker);
  }

  withMutant<Result>({ edits }: Mutant, work: () => Result): Result {
    const read = (file: string) => readFileSync(join(this.folder, file), "utf8");
    const originals = new Map(edits.map(({ file }) => [file, read(file)]));
    rmSync(this.#marker, { force: true });
    try {
      this.#write(applyEdits(edits, read));
      return work();
    } finally {
      this.#write(originals);
    }
  }

  /** Builds `dist`, which real nodes run. */
  build(): void {
    const { status, stderr } = this.runNode(["scripts/bundle.js"]);
    if (status !== 0 || stderr.trim() !== "") throw new Error(`the build failed: ${stderr}`);
  }

  runNode(args: readonly string[], timeoutMs = TIMEOUT_MS): SpawnSyncReturns<string> {
    return spawnSync(process.execPath, args, {
      cwd: this.folder,
      // Without a seed, a property would kill a rare mutant in only some runs.
      env: { SEED: "1", ...process.env, ALL_REPETITIONS: "true" },
      encoding: "utf8",
      timeout: timeoutMs,
      killSignal: "SIGKILL",
      maxBuffer: 1 << 28,
    });
  }

  #write(sources: ReadonlyMap<string, string>): void {
    for (const [file, source] of sources) writeFileSync(join(this.folder, file), source);
  }

  /** The assertions of `src/testing` are part of the tests, and stay. */
  #silenceAssertions(): void {
    const mark = `process.getBuiltinModule("fs").writeFileSync(${JSON.stringify(this.#marker)}, "")`;
    const src = join(this.folder, "src");
    for (const name of readdirSync(src, { recursive: true, encoding: "utf8" })) {
      if (!name.endsWith(".ts") || /^testing/.test(name)) continue;
      const source = readFileSync(join(src, name), "utf8");
      const silenced = source.replaceAll(/throw(?= new InvariantViolation\()/g, () => `${mark},`);
      writeFileSync(join(src, name), silenced);
    }
  }
}
