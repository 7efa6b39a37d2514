/**
 * A user's module, which the package check compiles with `declaration` but never runs. The compiler
 * must be able to name the inferred type of each export through the entry points.
 */
import {
  type ConsensusDriver,
  grpcTransport,
  type LogStorage,
  MemoryVolume,
  memoryDriver,
  type OpenTransport,
  OracleServer,
  openMemory,
} from "tsoracle";
import { defineMachine, startNode, table } from "tsoracle/app";
import { connect, OracleClient } from "tsoracle/client";
import { type TraceEvent, TraceRecorder } from "tsoracle/testing";

export const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = invoices.get(order) ?? tx.nextNumber("invoices");
      invoices.set(order, number);
      return number;
    },
  },
  queries: { find: ({ invoices }, order: string) => invoices.get(order) },
});
export const node = await startNode({ directory: "data", machines: { ledger } });
export const { issue } = node.machines.ledger;
export const client = OracleClient.connect("127.0.0.1:50551");
export const remote = connect<{ ledger: typeof ledger }>({ endpoints: ["127.0.0.1:50551"] });
export const driver = memoryDriver();
export const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
export const storage = await openMemory({ volume: new MemoryVolume(), node: 1 });
export const transport = grpcTransport({ listen: "127.0.0.1:0" });
export const { events } = new TraceRecorder();

/** The visible members of a type, which a user could imitate. */
type Imitation<T> = { [Key in keyof T & string]: T[Key] };
type IsOpaque<T> = Imitation<T> extends T ? never : true;

/** Fails to compile if an object that does not come from the package has one of these types. */
export const opaque: readonly [
  IsOpaque<ConsensusDriver>,
  IsOpaque<LogStorage>,
  IsOpaque<OpenTransport>,
  IsOpaque<TraceEvent>,
] = [true, true, true, true];
