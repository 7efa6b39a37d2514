/** The option --admin-listen. */
import type { Option } from "commander";
import { option } from "../options/config.ts";
import { parseAddress } from "../options/values.ts";

export interface AdminListenFlags {
  readonly adminListen?: string;
}

export function adminListen(): Option {
  return option(
    "--admin-listen <host:port>",
    "address to serve tsoracle.admin.v1 on, for tools made for tsoracle in Rust. It only reads, but has no TLS and no password: only administrators should be able to reach it",
  ).argParser(parseAddress);
}
