/**
 * Stores the results of a campaign in a folder, with one file for each finished part. A restarted
 * campaign skips those parts.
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
import type { Mark } from "../../src/base/marks.ts";
import type { Profile } from "../../src/testing/cluster/settings.ts";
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

export class Results {
  readonly #folder: string;

  constructor(folder: string) {
    mkdirSync(folder, { recursive: true });
    this.#folder = folder;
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

/** Writes the file atomically, so that a campaign can be killed at any time. */
export function writeWhole(file: string, content: Chunk | StepResult): void {
  writeFileSync(`${file}.part`, JSON.stringify(content));
  renameSync(`${file}.part`, file);
}
