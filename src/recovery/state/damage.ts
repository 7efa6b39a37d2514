/** Decides whether a recovery accounts for the sequences whose stored values are damaged. */
import type { StoreContents } from "../../backends/stores/shared/administration.ts";
import { usageError } from "../../lib/base/exit-codes.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";
import { formatKeys } from "../incomplete-list.ts";
import type { GrantedSince } from "../plan.ts";

/**
 * The merge deletes damaged values, so `raised` must replace each such sequence, above the values of
 * its claims. With `allowUnlistedKeys`, a sequence is instead raised to the end of its claims.
 * @param raised The state that is about to be merged into the store.
 * @throws ExitError with `EXIT.usage`
 */
export function checkDamagedSequences(
  { damagedSequences, tables }: Pick<StoreContents, "damagedSequences" | "tables">,
  raised: OracleTables,
  { allowUnlistedKeys }: Pick<GrantedSince, "allowUnlistedKeys">,
): void {
  if (damagedSequences.length === 0) return;
  const claimed = new Map(damagedSequences.map((key) => [key, 0n]));
  for (const { key, first, count } of tables.claims.claims()) {
    const end = first + BigInt(count);
    if (end > (claimed.get(key) ?? end)) claimed.set(key, end);
  }
  const unlisted = damagedSequences.filter((key) => raised.sequence(key) === undefined);
  if (unlisted.length > 0 && allowUnlistedKeys !== true) {
    throw usageError(
      `the stored value of ${formatKeys(unlisted)} is damaged, so it would restart at 0: add its next value to --sequences FILE. If your applications use no such key, specify --allow-unlisted-keys. Nothing was changed`,
    );
  }
  for (const [key, next] of claimed) {
    const planned = raised.sequence(key)?.next ?? 0n;
    if (planned >= next) continue;
    if (allowUnlistedKeys !== true) {
      throw usageError(
        `the damaged sequence ${JSON.stringify(key)} would resume at ${planned}, but a stored claim has the value ${next - 1n}: correct the list, or specify --allow-unlisted-keys to resume at ${next}. Nothing was changed`,
      );
    }
    raised.change({ type: "sequence", key, first: next - 1n, next });
  }
}
