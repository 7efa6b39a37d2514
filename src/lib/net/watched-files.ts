/** Detects changes to files, such as certificates that are renewed while a server is running. */
import { readFile, stat } from "node:fs/promises";
import { messageOf } from "../base/errors.ts";
import { invariant } from "../base/invariant.ts";

export interface WatchedFilesOptions {
  /** A name for the files, such as "tls". Files with a name appear in `listReloads`. */
  readonly name?: string | undefined;
  /** The paths to watch, each with the contents currently in use. */
  readonly files: ReadonlyMap<string, Uint8Array>;
  /** Time between two checks, in ms. */
  readonly everyMs: number;
  /**
   * Called when any file has changed. `contentsOf` returns the contents of a watched path. If
   * `onChange` throws, `onProblem` receives the reason, and `onChange` is called again at every
   * check, because a certificate may become valid later.
   */
  readonly onChange: (contentsOf: (path: string) => Uint8Array) => void;
  /**
   * Called if a file is missing or empty, or if `onChange` threw. It is not called again while the
   * reason stays the same.
   */
  readonly onProblem: (details: string) => void;
}

/** The result of a check. `problem` means that the files cannot be used. */
export type FilesCheck =
  | { readonly type: "unchanged" | "changed" }
  | { readonly type: "problem"; readonly details: string };

/** For each named watch of this process, whether its files are currently refused. */
const reloads = new Map<WatchedFiles, { readonly name: string; readonly hasFailed: boolean }>();

export function listReloads(): readonly { readonly name: string; readonly hasFailed: boolean }[] {
  return [...reloads.values()];
}

/**
 * Polls a few small files. It compares contents, so it detects a file that is overwritten, renamed
 * into place, or replaced through a symbolic link. It does not keep the process alive.
 */
export class WatchedFiles {
  readonly #options: WatchedFilesOptions;
  /** The contents that `onChange` was last called for. */
  #known: ReadonlyMap<string, Uint8Array>;
  /** Why `onChange` threw for these contents, if it did. */
  #refusal: string | undefined;
  /** The problem last reported to `onProblem`, if it persists. */
  #problem: string | undefined;
  #checking: Promise<FilesCheck> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(options: WatchedFilesOptions) {
    this.#options = options;
    this.#known = options.files;
    this.#publish();
    this.#scheduleCheck();
  }

  /** Checks the files now, or joins a check that is already running. */
  check(): Promise<FilesCheck> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  /** Runs a fresh check, because one that is already running may have read older contents. */
  async checkAgain(): Promise<FilesCheck> {
    await this.#checking;
    return this.check();
  }

  /** No callback is called after this. Safe to call twice. */
  stop(): void {
    this.#stopped = true;
    reloads.delete(this);
    clearTimeout(this.#timer);
  }

  #publish(): void {
    const { name } = this.#options;
    if (name !== undefined) reloads.set(this, { name, hasFailed: this.#problem !== undefined });
  }

  #scheduleCheck(): void {
    if (this.#stopped) return;
    this.#timer = setTimeout(
      () => void this.check().finally(() => this.#scheduleCheck()),
      this.#options.everyMs,
    ).unref();
  }

  async #check(): Promise<FilesCheck> {
    let type: "unchanged" | "changed" = "unchanged";
    const found = new Map<string, Uint8Array>();
    let problem: string | undefined;
    try {
      for (const path of this.#known.keys()) found.set(path, await contentsOf(path));
    } catch (error) {
      problem = messageOf(error);
    }
    if (this.#stopped) return { type };
    if (problem === undefined) {
      if (this.#refusal !== undefined || !isSame(found, this.#known)) {
        this.#apply(found);
        type = "changed";
      }
      problem = this.#refusal;
    }
    const isNew = problem !== this.#problem;
    this.#problem = problem;
    this.#publish();
    if (problem === undefined) return { type };
    if (isNew) this.#options.onProblem(problem);
    return { type: "problem", details: problem };
  }

  #apply(found: ReadonlyMap<string, Uint8Array>): void {
    this.#known = found;
    this.#refusal = undefined;
    try {
      this.#options.onChange((path) => {
        const contents = found.get(path);
        invariant(contents !== undefined, "only watched paths are read");
        return contents;
      });
    } catch (error) {
      this.#refusal = messageOf(error);
    }
  }
}

function isSame(
  found: ReadonlyMap<string, Uint8Array>,
  known: ReadonlyMap<string, Uint8Array>,
): boolean {
  return [...found].every(
    ([path, contents]) => Buffer.compare(contents, known.get(path) ?? new Uint8Array()) === 0,
  );
}

/**
 * @throws Error if the path is not a regular file, because reading a pipe might never finish, or if
 * the file is empty, as it briefly is while being written.
 */
async function contentsOf(path: string): Promise<Uint8Array> {
  if (!(await stat(path)).isFile()) throw new Error(`${path} is not a regular file`);
  const contents = await readFile(path);
  if (contents.length === 0) throw new Error(`${path} is empty`);
  return contents;
}
