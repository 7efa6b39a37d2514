/** The characters that let two sequence keys look alike, and an index of the keys that have them. */
import { mayHaveSecret } from "../../lib/base/secrets.ts";

/** Joiners, variation selectors and direction marks are absent, because ordinary text has them. */
const INVISIBLE = /[\p{Cc}\u200b\ufeff]/gu;
const PADDING = /(?:^|\/)\s|\s(?:$|\/)/;

/** Whether a key has no padding, control character, zero-width space or byte order mark. */
export function isPlainKey(key: string): boolean {
  return key.search(INVISIBLE) < 0 && !PADDING.test(key);
}

/** Removes the padding and the invisible characters of a key. */
export function toPlainKey(key: string): string {
  const segments = key.replace(INVISIBLE, "").split("/");
  return segments.map((segment) => segment.trim()).join("/");
}

/**
 * The stored keys that are not plain, by their plain form. Such keys are rare, so the index is
 * small. It is derived from the keys alone, and no sequence is ever removed.
 */
export class LookAlikes {
  readonly #byPlainForm = new Map<string, string>();

  /** Call it once for each sequence. */
  add(key: string): void {
    if (!isPlainKey(key)) this.#byPlainForm.set(toPlainKey(key), key);
  }

  find(plainKey: string): string | undefined {
    return this.#byPlainForm.get(plainKey);
  }
}

/** The number of characters that a message shows of each end of a long key. */
const SHOWN_END = 100;

/** Quotes a key for a message, and escapes every character that cannot be seen, except a space. */
export function quoteKey(key: string): string {
  const quoted = JSON.stringify(key).replace(
    /[\p{Cc}\u200b\ufeff]|[^\S ]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
  if (quoted.length <= 2 * SHOWN_END) return quoted;
  const end = mayHaveSecret(key) ? '"' : quoted.slice(-SHOWN_END);
  return `${quoted.slice(0, SHOWN_END)}...${end}`.toWellFormed();
}
