import { expect } from "vitest";

/** Checks the size and the order of a restore's output, and returns it with each item on a line. */
export function readScreen({ stdout, stderr }: { stdout: string; stderr: string }): string {
  const lines = (stderr + stdout).trimEnd().split("\n");
  expect(lines.length, stderr + stdout).toBeLessThanOrEqual(24);
  expect(lines.filter((line) => line.length > 100)).toEqual([]);
  expect(stderr + stdout).toMatch(/^(restored|recovered)\b.*\nMay be lost:\n.*\nDo now:\n1\. /s);
  return stdout.replaceAll(/\n +/g, " ");
}
