import { BlockReader } from "./block-reader.ts";
import { DynamicTable, TABLE_SIZE } from "./dynamic-table.ts";
import { type Field, sizeOf } from "./field.ts";
import { HpackError } from "./hpack-error.ts";
import { OctetCache } from "./octet-cache.ts";
import { STATIC_TABLE } from "./static-table.ts";

export { HpackError } from "./hpack-error.ts";

/** The limit on fields in a block, which is more than any known gRPC client sends. */
const MAX_FIELDS = 128;
/**
 * The maximum number of table size updates in one block: one to the smallest size since the last
 * block, and one to the current size (RFC 7541, 4.2).
 */
const MAX_SIZE_UPDATES = 2;

/**
 * A decoded block. If it has more than `listMax` octets or 128 fields, `isTooLarge` is true and
 * `fields` lacks the rest. The dynamic table is updated even then.
 */
export interface HeaderList {
  readonly fields: readonly Field[];
  readonly isTooLarge: boolean;
}

export interface HpackDecoderOptions<T> {
  /** Maximum size of a list: name, value and 32 octets for each field (RFC 9113, 6.5.2). */
  readonly listMax: number;
  /**
   * Parses a list for the caller. The result is cached for blocks with the same octets, so it must
   * depend on the list alone.
   */
  readonly interpret: (list: HeaderList) => T;
}

/**
 * Decodes the header blocks of one connection (RFC 7541). It must be given all of them, in order:
 * each can change the dynamic table that later ones refer to.
 */
export class HpackDecoder<T> {
  readonly #listMax: number;
  readonly #interpret: (list: HeaderList) => T;
  readonly #table = new DynamicTable();
  /** Decoded blocks. They are valid as long as `#table.changes` equals `#blocksChanges`. */
  readonly #blocks = new OctetCache<T>();
  #blocksChanges = 0;
  /**
   * Values of fields that are sent without being added to the dynamic table. Most clients send
   * `:path` that way. Reusing the string object also makes later look-ups with it faster.
   */
  readonly #values = new OctetCache<string>();

  constructor({ listMax, interpret }: HpackDecoderOptions<T>) {
    this.#listMax = listMax;
    this.#interpret = interpret;
  }

  /** Size of the dynamic table in octets, as RFC 7541 counts it (4.1). */
  get tableSize(): number {
    return this.#table.size;
  }

  /**
   * Decodes the complete block in `bytes[from, to)`.
   * @throws HpackError, after which the connection must be closed
   */
  decode(bytes: Uint8Array, from: number, to: number): T {
    if (this.#table.changes !== this.#blocksChanges) {
      this.#blocks.clear();
      this.#blocksChanges = this.#table.changes;
    }
    const cached = this.#blocks.find(bytes, from, to);
    if (cached !== undefined) return cached.value;

    const value = this.#interpret(this.#read(new BlockReader(bytes, from, to)));
    if (this.#table.changes === this.#blocksChanges) this.#blocks.add(bytes, from, to, value);
    return value;
  }

  #read(block: BlockReader): HeaderList {
    const fields: Field[] = [];
    let size = 0;
    let isTooLarge = false;
    let updatesLeft = MAX_SIZE_UPDATES;
    while (!block.isAtEnd) {
      const first = block.octet();
      if (first >= 0x20 && first < 0x40) {
        if (updatesLeft === 0) {
          throw new HpackError(
            `a header block has a table size update after a field, or more than ${MAX_SIZE_UPDATES}`,
          );
        }
        updatesLeft -= 1;
        this.#resize(block.integer(first, 0x1f));
        continue;
      }
      updatesLeft = 0;
      const field = this.#field(block, first);
      size += sizeOf(field);
      isTooLarge ||= size > this.#listMax || fields.length === MAX_FIELDS;
      if (!isTooLarge) fields.push(field);
    }
    return { fields, isTooLarge };
  }

  #field(block: BlockReader, first: number): Field {
    if (first >= 0x80) return this.#entry(block.integer(first, 0x7f));
    const addsToTable = first >= 0x40; // literal with incremental indexing (RFC 7541, 6.2.1)
    const index = block.integer(first, addsToTable ? 0x3f : 0x0f);
    // Read the name before adding the field, which can evict the entry with the name (RFC 7541,
    // 4.4).
    const name = index === 0 ? block.text() : this.#entry(index)[0];
    if (!addsToTable) return [name, block.text(this.#values)];
    const field: Field = [name, block.text()];
    this.#table.add(field);
    return field;
  }

  #entry(index: number): Field {
    const entry =
      index <= STATIC_TABLE.length
        ? STATIC_TABLE[index - 1]
        : this.#table.at(index - STATIC_TABLE.length - 1);
    if (entry === undefined) {
      throw new HpackError(`a header block refers to entry ${index}, which is not in the table`);
    }
    return entry;
  }

  #resize(size: number): void {
    if (size > TABLE_SIZE) {
      throw new HpackError(`a table size update to ${size} octets; the maximum is ${TABLE_SIZE}`);
    }
    this.#table.resize(size);
  }
}
