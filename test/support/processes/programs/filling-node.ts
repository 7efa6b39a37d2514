/**
 * An application node that fills its heap. Its arguments are DIRECTORY ID PEERS.
 * `GET /ACTION/SHAPE` returns the result of an action, or the message of its error.
 */
import { createServer } from "node:http";
import { defineMachine, type Key, startNode, table } from "../../../../src/app/index.ts";
import { messageOf } from "../../../../src/lib/base/errors.ts";

const [directory = "", id, peers] = process.argv.slice(2);

function findShape(name: string) {
  if (name === "large") return { batch: 20, length: 100_000, toKey: (at: number) => at };
  if (name === "small") return { batch: 2_000, length: 100, toKey: BigInt };
  const toKey = (at: number) => [`tenant-${at % 50}`, "invoices", "2026", BigInt(at)];
  return { batch: 2_000, length: 20, toKey };
}

const store = defineMachine({
  state: { rows: table<Key, string>() },
  commands: {
    add(
      { rows },
      { shape, from, batches = 1 }: { shape: string; from?: number; batches?: number },
    ) {
      const { batch, length, toKey } = findShape(shape);
      const first = from ?? rows.size;
      for (let at = 0; at < batches * batch; at++) rows.set(toKey(first + at), "x".repeat(length));
    },
    remove({ rows }, shape: string) {
      const { batch, toKey } = findShape(shape);
      for (let at = 0; at < 2 * batch; at++) rows.delete(toKey(rows.size - 1));
    },
  },
});

const node = await startNode({
  directory,
  id: Number(id),
  peers,
  machines: { store },
  deadlineMs: 30_000,
});
const { add, remove } = node.machines.store;
const count = () => node.read((all) => all.store.rows.size);
/** A program may keep its errors, so they must not keep the writes of their commands in the heap. */
const errors: unknown[] = [];

async function fill(shape: string, batches: number): Promise<never> {
  for (const known = errors.length; errors.length === known;) {
    await Promise.all(
      [1, 2, 3, 4].map(() => add({ shape, batches }).catch((each) => errors.push(each))),
    );
  }
  throw errors.at(-1);
}

const actions: Record<string, (shape: string) => Promise<unknown>> = {
  count,
  remove,
  add: (shape) => add({ shape }),
  fill: (shape) => fill(shape, 1),
  flood: (shape) => fill(shape, 1_000),
  backup: async () => void (await node.backup(`${directory}-${await count()}.backup`)),
  async rewrite(shape) {
    for (let from = await count(); from > 0;) {
      from -= findShape(shape).batch;
      await add({ shape, from });
    }
  },
};

const server = createServer(async ({ url = "" }, response) => {
  const [, action = "", shape = ""] = url.split("/");
  // A blocked process would close an idle connection just as the test uses it again.
  response.setHeader("connection", "close");
  response.end(String((await actions[action]?.(shape).catch(messageOf)) ?? "done"));
});
server.listen(0, "127.0.0.1", () =>
  process.stdout.write(`serving on 127.0.0.1:${Object(server.address()).port}\n`),
);
await node.done;
