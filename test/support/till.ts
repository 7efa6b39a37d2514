/** A machine whose changes are numbered from 1, for the tests of consumers. */
import { defineMachine, table } from "../../src/app/index.ts";

const state = { sales: table<bigint, string>() };

function createTill(versioning: object) {
  return defineMachine({
    ...versioning,
    state,
    feed: { retentionBytes: 65_536 },
    commands: {
      sell({ sales }, note: unknown, tx) {
        const number = tx.nextNumber("sales", { first: 1n });
        sales.set(number, String(note));
        return number;
      },
    },
  });
}

export const till = createTill({});
export const tillWithMigration = createTill({
  version: 2,
  previous: till,
  migrate: () => undefined,
});
export type Till = typeof till;
