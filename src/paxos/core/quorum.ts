/**
 * Returns the highest value that at least `quorum` of `values` have reached. It runs in every step,
 * and sorting so few values would cost more than comparing all pairs.
 */
export function findReached<T extends number>(values: readonly T[], quorum: number): T | undefined {
  let highest: T | undefined;
  for (const value of values) {
    let count = 0;
    for (const other of values) if (other >= value) count++;
    if (count >= quorum && (highest === undefined || value > highest)) highest = value;
  }
  return highest;
}
