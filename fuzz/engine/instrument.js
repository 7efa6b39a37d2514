/** A module hook that adds a counter to every branch in `src`. It keeps the line numbers. */
import { parseSync, Visitor } from "oxc-parser";

const SOURCES = new URL("../../src/", import.meta.url).href;
const COUNTERS = new URL("counters.ts", import.meta.url).href;

export function load(url, context, nextLoad) {
  const loaded = nextLoad(url, context);
  if (!url.startsWith(SOURCES) || !url.endsWith(".ts")) return loaded;
  let count = 0;
  const code = instrument(String(loaded.source), () => `$hits[${count++}]++`);
  const head = `import { allocateCounters as $allocate } from "${COUNTERS}"; const $hits = $allocate(${count});`;
  return { ...loaded, source: head + code };
}

/** @param probe returns an expression that increments a new counter */
function instrument(source, probe) {
  const openings = [];
  const closings = [];
  const wrap = ({ start, end }, before, after) => {
    openings.push({ at: start, text: before });
    closings.unshift({ at: end, text: after });
  };
  const countValue = (node) => wrap(node, `(${probe()}, `, ")");
  const countTest = ({ test }) => {
    if (test) wrap(test, "((", `) ? (${probe()}, true) : (${probe()}, false))`);
  };
  const countBody = (node) => {
    if (node.expression) countValue(node.body);
    if (node.body?.type !== "BlockStatement") return;
    openings.push({ at: node.body.start + 1, text: `${probe()};` });
  };
  new Visitor({
    IfStatement: countTest,
    ConditionalExpression: countTest,
    ForStatement: countTest,
    WhileStatement: countTest,
    DoWhileStatement: countTest,
    ForOfStatement: countBody,
    CatchClause: countBody,
    FunctionDeclaration: countBody,
    FunctionExpression: countBody,
    ArrowFunctionExpression: countBody,
    LogicalExpression: ({ right }) => countValue(right),
    SwitchCase: ({ consequent: [first] }) => {
      if (first) openings.push({ at: first.start, text: `${probe()};` });
    },
  }).visit(parseSync("module.ts", source).program);
  // The sort is stable, so at one position, inner nodes close first and outer nodes open first.
  const insertions = [...closings, ...openings].sort((a, b) => a.at - b.at);
  return insertAll(source, insertions);
}

function insertAll(source, insertions) {
  let result = "";
  let copied = 0;
  for (const { at, text } of insertions) {
    result += source.slice(copied, at) + text;
    copied = at;
  }
  return result + source.slice(copied);
}
