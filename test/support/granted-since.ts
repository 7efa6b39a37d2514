import type { GrantedSince } from "../../src/recovery/plan.ts";

interface Said extends Partial<Omit<GrantedSince, "list" | "skip">> {
  /** Next values by key. */
  readonly list?: Readonly<Record<string, bigint>> | undefined;
  readonly skip?: number | undefined;
}

/** Builds an operator's input to `import` or `recover`, with the defaults of their flags. */
export function grantedSince({ list, skip, ...flags }: Said): GrantedSince {
  const sequences = Object.entries(list ?? {}).map(([key, next], at) => ({
    line: at + 1,
    key,
    next,
  }));
  return {
    leaseTtlCeiling: 300_000,
    windowAhead: 3_000,
    ...flags,
    ...(skip !== undefined && { skip }),
    list: list && { name: "list", sequences },
  };
}
