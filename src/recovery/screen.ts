/** Lays out the report of a restore, either in full or on one screen. */
import { escapeControls } from "../lib/base/control-codes.ts";
import { counted, formatCount } from "../lib/platform/format.ts";

const ROWS = 24;
const COLUMNS = 100;
/** A longer item is cut, so that it cannot displace all others. */
const ITEM_ROWS = 3;

/** The items of a report. Within each section, the more important ones come first. */
export interface Sections {
  /** What was restored. */
  readonly restored: readonly string[];
  /** The losses, or other dangers, of which this restore has evidence. */
  readonly warnings: readonly string[];
  /** What any restore of this kind may lose. */
  readonly losses: readonly string[];
  readonly steps: readonly string[];
  readonly details: readonly string[];
}

type Section = keyof Sections;

const LAYOUT: readonly (readonly [heading: string | undefined, ...Section[]])[] = [
  [undefined, "restored"],
  ["May be lost:", "warnings", "losses"],
  ["Do now:", "steps"],
  ["Details:", "details"],
];

/** The order in which the sections get room. */
const PRIORITY: readonly Section[] = ["restored", "steps", "warnings", "losses", "details"];

/** Returns every item on a line of its own, however long. */
export function formatInFull(sections: Sections): readonly string[] {
  return arrange((section) => sections[section].map((text, at) => markOf(section, at) + text));
}

export interface Screen {
  readonly lines: readonly string[];
  /** Whether the lines have everything. If not, the last ones say what is missing. */
  readonly isWhole: boolean;
}

/**
 * Returns at most `ROWS` lines of at most `COLUMNS` columns. Every kind of item gets room before any
 * gets more, so that a thousand warnings about sequences cannot hide one about a machine.
 * @param rest says where the full report is, such as "see FILE"
 */
export function fitOnScreen(sections: Sections, rest: string): Screen {
  if (PRIORITY.flatMap((section) => sections[section]).length <= ROWS) {
    const lines = arrange((section) =>
      sections[section].flatMap((text, at) => wrap(markOf(section, at), text)),
    );
    if (lines.length <= ROWS) return { lines, isWhole: true };
  }
  const kinds = PRIORITY.flatMap((section) => groupByKind(section, sections[section]));
  for (let count = 1; count <= ROWS; count++) {
    const isFull = new Set<Section>();
    for (const kind of kinds) {
      if (kind.shown !== count - 1 || kind.texts.length < count) continue;
      if (isFull.has(kind.section)) continue;
      kind.shown = count;
      if (formatShown(sections, kinds, rest).length <= ROWS) continue;
      kind.shown = count - 1;
      // A later step must not take the number of an omitted one.
      if (kind.section === "steps") isFull.add(kind.section);
    }
  }
  return { lines: formatShown(sections, kinds, rest), isWhole: false };
}

/** Items that differ only in their names and numbers. */
interface Kind {
  readonly section: Section;
  readonly texts: string[];
  shown: number;
}

/** Quoted keys, the names of things, and words with a digit or a slash. */
const VARIABLE =
  /"(?:[^"\\]|\\.)*"|\b(?:archive|consumer|index|machine) \S+|[^\s"]*[\d/\\][^\s"]*/g;

function groupByKind(section: Section, texts: readonly string[]): Kind[] {
  const kinds = new Map<string, Kind>();
  for (const text of texts) {
    const name = text.replace(VARIABLE, "");
    const kind = kinds.get(name) ?? { section, texts: [], shown: 0 };
    kinds.set(name, kind);
    kind.texts.push(text);
  }
  return [...kinds.values()].slice(0, ROWS);
}

function formatShown(sections: Sections, kinds: readonly Kind[], rest: string): readonly string[] {
  const kindsOf = (section: Section) => kinds.filter((kind) => kind.section === section);
  const countHidden = (section: Section) =>
    kindsOf(section).reduce((hidden, { shown }) => hidden - shown, sections[section].length);
  const lines = arrange((section) =>
    kindsOf(section)
      .flatMap(listShown)
      .flatMap((text, at) => cut(wrap(markOf(section, at), text))),
  );
  const warnings = countHidden("warnings") + countHidden("losses");
  const missing =
    warnings === 0 ? "everything" : `${counted(warnings, "more warning")} and the rest`;
  return [...lines, ...cut(wrap("", `For ${missing}, ${rest}`))];
}

function listShown({ texts, shown }: Kind): readonly string[] {
  const more = shown < texts.length ? ` (and ${formatCount(texts.length - shown)} more)` : "";
  return texts.slice(0, shown).map((text, at) => (at === shown - 1 ? text + more : text));
}

function arrange(linesOf: (section: Section) => readonly string[]): readonly string[] {
  return LAYOUT.flatMap(([heading, ...sections]) => {
    const lines = sections.flatMap(linesOf);
    return heading === undefined || lines.length === 0 ? lines : [heading].concat(lines);
  });
}

function markOf(section: Section, at: number): string {
  if (section === "restored") return "";
  if (section === "steps") return `${at + 1}. `;
  return section === "warnings" ? "- warning: " : "- ";
}

function cut(lines: readonly string[]): readonly string[] {
  if (lines.length <= ITEM_ROWS) return lines;
  const last = lines[ITEM_ROWS - 1] ?? "";
  return [...lines.slice(0, ITEM_ROWS - 1), `${takeColumns(last, COLUMNS - 3)}...`];
}

/** Breaks at spaces, and inside a word only if it is longer than a line. */
function wrap(mark: string, text: string): readonly string[] {
  const indent = " ".repeat(Math.max(2, mark.indexOf(" ") + 1));
  const lines: string[] = [];
  let left = mark + escapeControls(text);
  for (let line = takeColumns(left, COLUMNS); line !== left; line = takeColumns(left, COLUMNS)) {
    const space = findBreak(left, line.length);
    const end = space > Math.max(indent.length, mark.length) ? space : line.length;
    lines.push(left.slice(0, end));
    left = indent + left.slice(end === space ? end + 1 : end);
  }
  return [...lines, left];
}

/** Returns the last space up to a position, unless it separates a flag from its value. */
function findBreak(text: string, through: number): number {
  const space = text.lastIndexOf(" ", through);
  const before = text.lastIndexOf(" ", space - 1);
  return text.startsWith(" --", before) ? before : space;
}

/** Counts two columns for each character from the first wide script on, which is never too few. */
function takeColumns(text: string, columns: number): string {
  let end = 0;
  let width = 0;
  for (const character of text) {
    width += character >= "\u1100" ? 2 : 1;
    if (width > columns) break;
    end += character.length;
  }
  return text.slice(0, end);
}
