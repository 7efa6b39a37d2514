/** Keys of a list that are valid, but may not be what was meant. */
import { ESCAPES } from "./lines.ts";
import type { Row } from "./table.ts";

/** Spaces and quotation marks that editors and spreadsheets add; or characters without a width. */
const DOUBTFUL = /^[\s"]|[\s"]$|\p{Cc}|\u00ad|\u200b|\ufeff/u;
/** What a query or a spreadsheet puts where a key would be. */
const NOT_A_KEY = /^(?:NULL|Total|TOTAL|Grand [Tt]otal|Subtotal|Sum):?$/;
const NAMES: Readonly<Record<string, string>> = {
  "\t": "a tab",
  "\n": "a line feed",
  "\r": "a carriage return",
};

interface ListForm {
  readonly separator: string;
  /** Whether the list has the form that `seq list` prints. */
  readonly isListing: boolean;
}

/** Collects one warning for each kind of doubt, which names its first line. */
export class DoubtfulKeys {
  readonly #list: ListForm;
  readonly #kinds = new Map<string, { readonly text: string; others: number }>();

  constructor(list: ListForm) {
    this.#list = list;
  }

  get warnings(): readonly string[] {
    return [...this.#kinds.values()].map(({ text, others }) =>
      others > 0 ? `${text} (and ${others} more such lines)` : text,
    );
  }

  check({ line, text, cells: [cell = ""] }: Row, key: string): void {
    const { isListing, separator } = this.#list;
    const add = (kind: string, what: string): void => {
      const known = this.#kinds.get(kind);
      if (known === undefined) this.#kinds.set(kind, { text: `line ${line}: ${what}`, others: 0 });
      else known.others += 1;
    };
    const theKey = (): string => `the key ${JSON.stringify(key)}`;
    if (DOUBTFUL.test(cell))
      add(
        "invisible",
        `${theKey()} has a space or quotation mark at an end, or an invisible character, and is used as it is`,
      );
    if (isListing && /^".*"\t\d/.test(text))
      add(
        "quoted",
        `${theKey()} is read without its quotation marks. If they are part of it, as in a \`seq list\` of an earlier release, write \\" for the first one`,
      );
    if (NOT_A_KEY.test(key))
      add("word", `${theKey()} is used as a sequence: delete the line if it is not one`);
    if (separator !== "\t" && /\\[tnr"\\]/.test(key))
      add("backslash", `the key ${key} keeps its backslashes: only lists with tabs have escapes`);
    const [control] = key === cell ? [] : (/[\t\n\r]/.exec(key) ?? []);
    if (control !== undefined)
      add(
        "escape",
        `\\${ESCAPES[control]} in the key stands for ${NAMES[control]}. Lists of the first release have backslashes as they are: in those, write \\\\${ESCAPES[control]}`,
      );
  }
}
