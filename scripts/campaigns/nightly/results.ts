/**
 * Stores the results of a campaign in a folder, with one file for each finished part. A restarted
 * campaign skips those parts, and keeps its seeds.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import type { Mark } from "../../../src/paxos/core/marks.ts";
import type { Profile } from "../../../src/testing/cluster/settings.ts";
import type { RunFigures } from "../sim/cluster-run.ts";

/** Consecutive seeds of one profile, which one process simulates. */
export interface ChunkName {
  readonly profile: Profile;
  readonly from: number;
  readonly count: number;
}

/** The result of simulating a chunk. */
export interface Chunk {
  readonly profile: Profile;
  readonly from: number;
  /** The elapsed time on one core. */
  readonly seconds: number;
  /** One entry for each seed. */
  readonly runs: readonly RunFigures[];
  /** How often each mark was reached. */
  readonly marks: Readonly<Partial<Record<Mark, number>>>;
}

/** The result of a campaign step, with the last lines of its output. */
export interface StepResult {
  readonly name: string;
  readonly command: string;
  readonly seconds: number;
  readonly output: string;
}

/** More seeds than a night's campaign simulates of one profile. */
const SEEDS_PER_DAY = 100_000;

export class Results {
  readonly #folder: string;

  constructor(folder: string) {
    mkdirSync(folder, { recursive: true });
    this.#folder = folder;
  }

  /** Returns the given seed, or else the stored one, or else that of the date, and stores it. */
  chooseFirstSeed(given: number | undefined, date: Date): number {
    const [stored] = this.#read<number>("first-seed");
    const seed = given ?? stored ?? deriveSeed(date);
    writeWhole(join(this.#folder, "first-seed.json"), seed);
    return seed;
  }

  chunkFile({ profile, from, count }: ChunkName): string {
    return join(this.#folder, `seeds-${profile}-${from}-${count}.json`);
  }

  hasChunk(name: ChunkName): boolean {
    return existsSync(this.chunkFile(name));
  }

  /**
   * Returns the chunks in seed order. An earlier run with a smaller `--seeds` may have left a
   * shorter chunk with the same first seed. In that case, only the longer chunk is returned.
   */
  chunks(): readonly Chunk[] {
    const all = this.#read<Chunk>("seeds-").toSorted(
      (a, b) => a.from - b.from || b.runs.length - a.runs.length,
    );
    return all.filter(
      (chunk, index) =>
        !all
          .slice(0, index)
          .some(({ profile, from }) => profile === chunk.profile && from === chunk.from),
    );
  }

  steps(): readonly StepResult[] {
    return this.#read<StepResult>("step-");
  }

  add(step: StepResult): void {
    const name = step.name.replaceAll(/[^a-z0-9]+/g, "-");
    writeWhole(join(this.#folder, `step-${name}.json`), step);
  }

  #read<T>(prefix: string): T[] {
    const names = readdirSync(this.#folder).filter(
      (name) => name.startsWith(prefix) && name.endsWith(".json"),
    );
    return names.map((name): T => JSON.parse(readFileSync(join(this.#folder, name), "utf8")));
  }
}

/** Returns a seed of nine digits, which is the most that some steps accept. */
function deriveSeed(date: Date): number {
  const day = Math.floor(date.getTime() / DAY_MS);
  return (1_000 + (day % 9_000)) * SEEDS_PER_DAY + 1;
}

/** Writes the file atomically, so that a campaign can be killed at any time. */
export function writeWhole(file: string, content: Chunk | StepResult | number): void {
  writeFileSync(`${file}.part`, JSON.stringify(content));
  renameSync(`${file}.part`, file);
}
