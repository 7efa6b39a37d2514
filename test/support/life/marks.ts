/** The situations that the restores of a life can reach. A test requires all of them. */
export const MARKS = [
  "a complete list",
  "a low list",
  "an omitted key",
  "an ample margin",
  "a refused list is accepted",
  "a refused list is completed",
  "an archived key is newer than every base",
  "lost orders are accepted",
  "a disk saves the orders",
  "a shutdown saves the orders",
  "an old backup is continued by archives",
  "an old backup stops alongside a newer archive",
] as const;

export type Mark = (typeof MARKS)[number];
