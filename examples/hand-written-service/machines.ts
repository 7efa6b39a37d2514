/** The machines of `paxos-node.ts`, for `tsoracle recover --machines`. */
import { Ledger } from "./invoices.ts";

export const machines = { ledger: new Ledger() };
