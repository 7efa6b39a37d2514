/**
 * A minimal PromQL tokenizer. It finds the series and labels in a query, and adds matchers to its
 * selectors.
 */

export interface Selector {
  readonly series: string;
  readonly matchers: readonly Matcher[];
}

export interface Matcher {
  readonly label: string;
  readonly operator: string;
  readonly value: string;
}

export interface Names {
  readonly selectors: readonly Selector[];
  /** The labels in grouping and join clauses. */
  readonly labels: readonly string[];
}

interface Token {
  readonly type: "selector" | "labels" | "other";
  /** The source text. Concatenating all tokens reproduces the query. */
  readonly text: string;
}

const NAME = "[a-zA-Z_:][\\w:]*";
const STRING = '"(?:[^"\\\\]|\\\\.)*"';
const TOKENS = new RegExp(
  [
    // A grouping or join clause.
    `(?<labels>\\b(?:by|without|on|ignoring|group_left|group_right)\\s*\\([^)]*\\))`,
    `(?<skipped>${STRING}|\\[[^\\]]*\\]|\\$\\w+|\\d[\\w.]*|${NAME}(?=\\s*\\()|\\s+)`,
    `(?<name>${NAME})(?<matchers>\\s*\\{(?:${STRING}|[^"}])*\\})?`,
    ".",
  ].join("|"),
  "gs",
);
const MATCHER = new RegExp(`(${NAME})\\s*(=~|!~|!=|=)\\s*(${STRING})`, "g");
const OPERATORS = new Set(["and", "or", "unless", "bool", "offset"]);
/** Aggregations can be followed by `by` instead of a parenthesis, so they look like series. */
const AGGREGATIONS = new Set(["sum", "min", "max", "avg", "count", "topk", "bottomk"]);

export function namesIn(query: string): Names {
  const tokens = tokensOf(query);
  const texts = (type: Token["type"]): readonly string[] =>
    tokens.filter((token) => token.type === type).map(({ text }) => text);
  return {
    selectors: texts("selector").map((text) => ({
      series: text.replace(/\s*\{.*$/s, ""),
      matchers: [...text.matchAll(MATCHER)].map(([, label = "", operator = "", value = '""']) => ({
        label,
        operator,
        value: JSON.parse(value),
      })),
    })),
    labels: texts("labels").flatMap((text) =>
      text
        .slice(text.indexOf("(") + 1, -1)
        .split(",")
        .map((label) => label.trim())
        .filter((label) => label !== ""),
    ),
  };
}

/** @param matchers added to every series of the query: `job="a",instance=~"b"`. */
export function narrow(query: string, matchers: string): string {
  return tokensOf(query)
    .map(({ type, text }) => {
      if (type !== "selector") return text;
      return text.endsWith("}") ? `${text.slice(0, -1)},${matchers}}` : `${text}{${matchers}}`;
    })
    .join("");
}

function tokensOf(query: string): readonly Token[] {
  return [...query.matchAll(TOKENS)].map(({ 0: text, groups }) => {
    if (groups?.["labels"] !== undefined) return { type: "labels", text };
    const name = groups?.["name"];
    const isSeries = name !== undefined && !OPERATORS.has(name) && !AGGREGATIONS.has(name);
    return { type: isSeries ? "selector" : "other", text };
  });
}
