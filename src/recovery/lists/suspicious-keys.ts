/** Warns about keys in a list that are valid but probably unintended. */
import { ESCAPES } from "./lines.ts";
import type { Row } from "./table.ts";

/** Matches spaces and quotes that editors and spreadsheets add, and invisible characters. */
const SUSPICIOUS = /^[\s"]|[\s"]$|\p{Cc}|\u00ad|\u200b|\ufeff/u;
/** Matches words that a query or a spreadsheet puts in the key column, such as totals. */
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

/** Collects one warning per kind of problem, with the first line on which it occurs. */
export class SuspiciousKeys {
  readonly #list: ListForm;
  readonly #kinds = new Map<string, { readonly text: string; others: number }>();

  constructor(list: ListForm) {
    this.#list = list;
  }

  get warnings(): readonly string[] {
    return [...this.#kinds.values()].map(({ text, others }) =>
      others > 0 ? `${text} (and ${others} similar lines)` : text,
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
    if (SUSPICIOUS.test(cell)) {
      add(
        "invisible",
        `${theKey()} has a leading or trailing space or quotation mark, or an invisible character, and is used unchanged`,
      );
    }
    if (isListing && /^".*"\t\d/.test(text)) {
      add(
        "quoted",
        `${theKey()} is read without its quotation marks. If they are part of the key, as in \`seq list\` output from an earlier release, write \\" for the first one`,
      );
    }
    if (NOT_A_KEY.test(key)) {
      add("word", `${theKey()} is treated as a sequence: delete the line if it is not one`);
    }
    if (separator !== "\t" && /\\[tnr"\\]/.test(key)) {
      add(
        "backslash",
        `the key ${key} keeps its backslashes: escapes apply only to tab-separated lists`,
      );
    }
    const [control] = key === cell ? [] : (/[\t\n\r]/.exec(key) ?? []);
    if (control !== undefined) {
      add(
        "escape",
        `\\${ESCAPES[control]} in the key stands for ${NAMES[control]}. The first release did not escape backslashes: if it wrote this list, use \\\\${ESCAPES[control]}`,
      );
    }
  }
}
