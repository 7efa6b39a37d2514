/** Compares the claims of a sequence with the application's rows. */
import { checkBlock, invalid } from "../arguments.ts";
import { claimOf, type RowId, readNumber, show } from "./rows.ts";

/** A row of the audited sequence. */
export interface AuditRow {
  readonly id: RowId;
  /** The stored number, as the driver returns it, or `null` if the row has none yet. */
  readonly number: bigint | number | string | null;
}

/** Reads all committed rows of one sequence, including voided rows and those without a number. */
export type AuditRows = () =>
  | Iterable<AuditRow>
  | AsyncIterable<AuditRow>
  | PromiseLike<Iterable<AuditRow>>;

/** A gap, a duplicate or a wrong number. No sweep will fix it. IDs are converted to strings. */
export type AuditProblem =
  /** The number was granted for an ID that no row has. */
  | { readonly type: "claim-without-row"; readonly id: string; readonly number: bigint }
  /** The row has `number`, but `claimed` was granted for it. */
  | {
      readonly type: "wrong-number";
      readonly id: string;
      readonly number: bigint;
      readonly claimed: bigint;
    }
  /** The row has no claim, and its number belongs to another claim or is not granted yet. */
  | { readonly type: "not-granted"; readonly id: string; readonly number: bigint }
  /** Several rows have the number. */
  | { readonly type: "duplicate"; readonly number: bigint; readonly ids: readonly string[] }
  /** These numbers, inclusive, are on no row and have no claim. */
  | { readonly type: "gap"; readonly from: bigint; readonly through: bigint };

/** The result of `Numbering.audit`. */
export interface AuditReport {
  /**
   * "inconsistent" if there are `problems`, and otherwise "pending" if there are `pending` rows.
   * "complete" means that every number that was granted before the audit began is on exactly one
   * row.
   */
  readonly status: "complete" | "pending" | "inconsistent";
  readonly problems: readonly AuditProblem[];
  /** The rows without a number. `claimed` is the number that has been granted for one, if any. */
  readonly pending: readonly { readonly id: string; readonly claimed: bigint | undefined }[];
  /** The number of rows whose number matches their claim. */
  readonly verified: number;
  /**
   * The number of numbered rows that have no claim to compare with. The claim has expired, the
   * number was granted without one, or the row is older than the sequence. The server does not
   * record which. These rows are still checked for gaps and duplicates.
   */
  readonly unverified: number;
}

/** The values `[first, next)` have been granted. */
interface Granted {
  readonly first: bigint;
  readonly next: bigint;
}

/** The calls of `OracleClient` that an audit makes. */
export interface AuditClient {
  peekSeq(key: string): Promise<Granted | undefined>;
  listClaims(key: string): AsyncIterable<{ readonly claim: string; readonly first: bigint }>;
}

interface Row {
  readonly id: string;
  readonly number: bigint | undefined;
}

const NOTHING: Granted = { first: 0n, next: 0n };

/**
 * The order of the reads makes this correct while rows are being numbered. A row is committed
 * before its number is granted, so the rows include the owner of every number in `before`. A number
 * is granted before it is stored, so `after` and the claims cover every number on those rows.
 */
export async function auditSequence(
  client: AuditClient,
  key: string,
  read: AuditRows,
): Promise<AuditReport> {
  checkBlock({ key, count: 1 });
  if (typeof read !== "function") {
    throw invalid(
      `audit needs a function that reads the rows, because rows that were read earlier may be out of date, but was given ${show(read)}`,
    );
  }
  const before = (await client.peekSeq(key)) ?? NOTHING;
  const rows = await readRows(read);
  const after = (await client.peekSeq(key)) ?? NOTHING;
  const claims = new Map<string, bigint>();
  for await (const { claim, first } of client.listClaims(key)) claims.set(claim, first);

  const claimed = new Set(claims.values());
  const { problems, ...found } = findRowProblems(
    rows,
    claims,
    (n) => n >= after.next || claimed.has(n),
  );
  const ids = new Set(rows.map(({ id }) => id));
  for (const [id, number] of claims) {
    if (number < before.next && !ids.has(id)) {
      problems.push({ type: "claim-without-row", id, number });
    }
  }
  const owners = groupByNumber(rows);
  for (const [number, ids] of owners) {
    if (ids.length > 1) problems.push({ type: "duplicate", number, ids });
  }
  for (const gap of findGaps(before, [...claimed, ...owners.keys()])) problems.push(gap);

  const unfinished = found.pending.length > 0 ? "pending" : "complete";
  return { status: problems.length > 0 ? "inconsistent" : unfinished, problems, ...found };
}

/** @param isUnavailable Whether a number cannot belong to a row that has no claim. */
function findRowProblems(
  rows: readonly Row[],
  claims: ReadonlyMap<string, bigint>,
  isUnavailable: (number: bigint) => boolean,
): Omit<AuditReport, "status" | "problems"> & { readonly problems: AuditProblem[] } {
  const problems: AuditProblem[] = [];
  const pending: AuditReport["pending"][number][] = [];
  let verified = 0;
  let unverified = 0;
  for (const { id, number } of rows) {
    const claimed = claims.get(id);
    if (number === undefined) pending.push({ id, claimed });
    else if (number === claimed) verified += 1;
    else if (claimed !== undefined) problems.push({ type: "wrong-number", id, number, claimed });
    else if (isUnavailable(number)) problems.push({ type: "not-granted", id, number });
    else unverified += 1;
  }
  return { problems, pending, verified, unverified };
}

function groupByNumber(rows: readonly Row[]): ReadonlyMap<bigint, readonly string[]> {
  const owners = new Map<bigint, string[]>();
  for (const { id, number } of rows) {
    if (number === undefined) continue;
    const ids = owners.get(number);
    if (ids === undefined) owners.set(number, [id]);
    else ids.push(id);
  }
  return owners;
}

/** Starts at the lowest row, which precedes `first` if the sequence continues an older series. */
function* findGaps({ first, next }: Granted, used: readonly bigint[]): Iterable<AuditProblem> {
  const sorted = BigUint64Array.from(used.filter((each) => each < next)).sort();
  const lowest = sorted[0] ?? first;
  let from = lowest < first ? lowest : first;
  for (const number of [...sorted, next]) {
    if (number > from) yield { type: "gap", from, through: number - 1n };
    from = number + 1n;
  }
}

async function readRows(read: AuditRows): Promise<readonly Row[]> {
  const source = await read();
  if (!(Symbol.iterator in Object(source) || Symbol.asyncIterator in Object(source))) {
    throw invalid(`the rows of an audit must be an array or an iterable, but are ${show(source)}`);
  }
  const rows: Row[] = [];
  for await (const row of source) rows.push({ id: claimOf(row), number: readNumber(row) });
  return rows;
}
