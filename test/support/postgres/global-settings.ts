/** Changes the process-wide settings of `pg` until the current test ends, as an application can. */
import pg from "pg";
import { onTestFinished } from "vitest";

/** Replaces the parsers of all built-in types. */
export function setGlobalParsers(parser: (text: string) => unknown): void {
  for (const oid of Object.values(pg.types.builtins)) {
    const original = pg.types.getTypeParser(oid);
    onTestFinished(() => pg.types.setTypeParser(oid, original));
    pg.types.setTypeParser(oid, parser);
  }
}

export function requestBinaryResults(): void {
  const { binary } = pg.defaults;
  onTestFinished(() => void Object.assign(pg.defaults, { binary }));
  pg.defaults.binary = true;
}

export function setGlobalQueryTimeout(ms: number): void {
  const { query_timeout } = pg.defaults;
  onTestFinished(() => void Object.assign(pg.defaults, { query_timeout }));
  pg.defaults.query_timeout = ms;
}
