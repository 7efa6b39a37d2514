/** Writes maps, lists and strings as readable YAML. */

export type Yaml = string | readonly Yaml[] | { readonly [key: string]: Yaml };

const WIDTH = 96;
/** Strings that need no quotes. */
const PLAIN = /^(?:[a-zA-Z][\w./ -]*[\w.]|\d+[smhd])$/;
const RESERVED = /^(?:true|false|null|yes|no|on|off)$/i;

export function toYaml(value: Yaml): string {
  return `${linesOf(value).join("\n")}\n`;
}

function linesOf(value: Yaml): readonly string[] {
  if (typeof value === "string") return scalar(value);
  if (isList(value)) {
    return value.flatMap((each) => {
      const [first = "", ...rest] = linesOf(each);
      return [`- ${first}`, ...rest.map(indented)];
    });
  }
  return Object.entries(value).flatMap(([key, each]) => {
    const [first = "", ...rest] = linesOf(each);
    const name = PLAIN.test(key) ? key : JSON.stringify(key);
    if (typeof each === "string") return [`${name}: ${first}`, ...rest.map(indented)];
    if (Object.keys(each).length === 0) return [`${name}: ${isList(each) ? "[]" : "{}"}`];
    return [`${name}:`, ...[first, ...rest].map(indented)];
  });
}

/** Folds long strings at spaces, because YAML joins folded lines with a space. */
function scalar(text: string): readonly string[] {
  if (text.length > WIDTH && !/\n| {2}|^ | $/.test(text)) return [">-", ...folded(text)];
  return [PLAIN.test(text) && !RESERVED.test(text) ? text : quoted(text)];
}

function quoted(text: string): string {
  return text.includes('"') && !/['\n\\]/.test(text) ? `'${text}'` : JSON.stringify(text);
}

function folded(text: string): readonly string[] {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    const line = lines.at(-1);
    if (line !== undefined && line.length + 1 + word.length <= WIDTH) {
      lines[lines.length - 1] = `${line} ${word}`;
    } else {
      lines.push(word);
    }
  }
  return lines;
}

function indented(line: string): string {
  return `  ${line}`;
}

function isList(value: Yaml): value is readonly Yaml[] {
  return Array.isArray(value);
}
