/** The memory for changes that the feeds have dropped, but that are not archived yet. */

/** The limit on a large heap. One change of this size still fits into a record. */
const BYTES_MAX = 128 * 1024 * 1024;

/** The budget that all machines and archives of a node share. */
export class Backlog {
  readonly #findSpareBytes: () => number;
  #bytes = 0;

  /** @param findSpareBytes returns the memory that the state currently leaves for the backlog */
  constructor(findSpareBytes: () => number) {
    this.#findSpareBytes = findSpareBytes;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  hasRoom(bytes: number): boolean {
    return this.#bytes + bytes <= Math.min(BYTES_MAX, this.#findSpareBytes());
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  remove(bytes: number): void {
    this.#bytes -= bytes;
  }
}
