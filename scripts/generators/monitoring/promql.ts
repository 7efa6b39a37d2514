/** Finds the series and labels in a query, and adds matchers to its selectors. */
import { parser } from "@prometheus-io/lezer-promql";

type SyntaxNode = ReturnType<typeof parser.parse>["topNode"];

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

export function namesIn(query: string): Names {
  const textOf = (node: SyntaxNode | null): string => (node ? query.slice(node.from, node.to) : "");
  const matcherOf = (node: SyntaxNode): Matcher => ({
    label: textOf(node.getChild("LabelName")),
    operator: textOf(node.getChild("MatchOp")),
    value: JSON.parse(textOf(node.getChild("StringLiteral"))),
  });
  return {
    selectors: findNodes(query, "VectorSelector").map((node) => ({
      series: textOf(node.getChild("Identifier")),
      matchers:
        node.getChild("LabelMatchers")?.getChildren("UnquotedLabelMatcher").map(matcherOf) ?? [],
    })),
    labels: findNodes(query, "GroupingLabels").flatMap((node) =>
      node.getChildren("LabelName").map(textOf),
    ),
  };
}

/** @param matchers added to every series of the query: `job="a",instance=~"b"`. */
export function narrow(query: string, matchers: string): string {
  return findNodes(query, "VectorSelector").reduceRight((text, { to }) => {
    const head = text[to - 1] === "}" ? `${text.slice(0, to - 1)},` : `${text.slice(0, to)}{`;
    return `${head}${matchers}}${text.slice(to)}`;
  }, query);
}

/** @throws SyntaxError if the query is not valid PromQL. */
function findNodes(query: string, name: string): readonly SyntaxNode[] {
  // Grafana's variables are not PromQL. A duration of the same length preserves all offsets.
  const plain = query.replace(/\$__\w+/g, (variable) => "1m".padEnd(variable.length));
  const nodes: SyntaxNode[] = [];
  parser.parse(plain).iterate({
    enter: ({ type, node, from }) => {
      if (type.isError) throw new SyntaxError(`invalid PromQL at offset ${from}: ${query}`);
      if (type.name === name) nodes.push(node);
    },
  });
  return nodes;
}
