import { dirname } from "node:path";
import { expect, test } from "vitest";
import { sourceFiles } from "./modules.ts";

const FILES_MAX = 27;

test.each(["src", "test", "bench", "scripts"])(
  `no folder of %s has more than ${FILES_MAX} code files side by side`,
  (top) => {
    const counts = new Map<string, number>();
    for (const file of sourceFiles(new URL(`../../${top}/`, import.meta.url))) {
      const folder = dirname(`${top}/${file}`);
      counts.set(folder, (counts.get(folder) ?? 0) + 1);
    }
    const crowded = [...counts].filter(([, count]) => count > FILES_MAX);
    expect(crowded, "group related files in a subfolder").toEqual([]);
  },
);
