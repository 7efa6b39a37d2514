/**
 * Places orders until there are none left, and kills itself during some of them. Nothing retries an
 * order. Arguments: the recipe, the oracle, the database, the number of orders, and a seed.
 */
import pg from "pg";
import { OracleClient } from "../../../../src/client/index.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";

const [recipe, endpoint = "", connectionString, orders, seed] = process.argv.slice(2);
const CALLERS = 16;
/** One order in each run of this many is fatal. */
const ORDERS_PER_KILL = 100;
const CHECK_VIOLATION = "23514";

const client = OracleClient.connect(endpoint, { deadlineMs: 60_000 });
const db = new pg.Pool({ connectionString });
const die = (): void => void process.kill(process.pid, "SIGKILL");
/** The order for which this process takes a number, and then dies before storing it. */
let fatalId: string | undefined;

const COLUMNS = `id, key, number, created_at as "createdAt"`;
const select = async (text: string, value: unknown) => (await db.query(text, [value])).rows;

// `postgresTable` would refuse this table, which has no unique constraint to hide a duplicate.
const numbers = client.numbering<string>({
  first: 1n,
  table: {
    pending: (limit) =>
      select(
        `select ${COLUMNS} from invoices where number is null order by created_at limit $1`,
        limit,
      ),
    read: (ids) => select(`select ${COLUMNS} from invoices where id = any($1)`, ids),
    store: async (rows) => {
      for (const { id, number } of rows) {
        if (id === fatalId) die();
        await db.query("update invoices set number = $2 where id = $1 and number is null", [
          id,
          number,
        ]);
      }
    },
    highest: async (key) =>
      (await select("select max(number) from invoices where key = $1", key))[0].max,
  },
});

async function place(order: number): Promise<void> {
  const prng = createPrng(Number(seed) + Math.floor(order / ORDERS_PER_KILL));
  const isFatal = order % ORDERS_PER_KILL === 1 + prng.below(ORDERS_PER_KILL - 1);
  const row = { id: `order-${order}`, key: `tenant-${order % 3}` };
  const cents = order % 100 === 0 ? -1 : 1200;
  const insert = (number: bigint | null): Promise<unknown> =>
    db.query("insert into invoices values ($1, $2, $3, $4)", [row.id, row.key, cents, number]);
  if (recipe === "naive") {
    const { start } = await client.getSeq(row.key, 1, { claim: row.id, first: 1n });
    if (isFatal) die();
    await insert(start);
    return;
  }
  if (isFatal) fatalId = row.id;
  await insert(null);
  if (isFatal && prng.chance(0.5)) die();
  await numbers.assign(row);
  if (isFatal) die(); // A sweeper in the other process was faster.
}

async function call(): Promise<void> {
  for (;;) {
    const order = Number((await db.query("select nextval('orders')")).rows[0].nextval);
    if (order > Number(orders)) return;
    try {
      await place(order);
    } catch (error) {
      if (!(error instanceof pg.DatabaseError && error.code === CHECK_VIOLATION)) throw error;
      process.stdout.write("rejected\n");
    }
  }
}

const sweeper = numbers.sweepEvery(100);
await Promise.all(Array.from({ length: CALLERS }, call));
await sweeper.stop();
await numbers.sweep();
await Promise.all([client.close(), db.end()]);
