import { distance } from "fastest-levenshtein";

/** Returns ` (did you mean X?)` if a known name is similar, otherwise an empty string. */
export function suggestName(name: string, known: Iterable<string>): string {
  const given = name.toLowerCase();
  const ranked = [...known]
    .map((each) => ({ each, edits: distance(given, each.toLowerCase()) }))
    .sort((a, b) => a.edits - b.edits);
  // Two edits turn any short name into any other.
  const editsMax = Math.min(given.length / 2, Math.max(2, given.length / 3));
  const nearest =
    ranked.find(({ edits }) => edits <= editsMax) ??
    ranked.find(({ each }) => given.startsWith(each.toLowerCase()) && each.length > 3);
  return nearest === undefined ? "" : ` (did you mean ${nearest.each}?)`;
}
