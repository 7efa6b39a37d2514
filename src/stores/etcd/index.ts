/** The package's entry point `tsoracle/stores/etcd`. */

export type { Logger } from "../../base/logger.ts";
export type { ClientTls } from "../../net/tls.ts";
export type { FencedStore } from "../../oracle/driver.ts";
export type { StoreMember, StoreStatus, StoreWarning } from "../../oracle/store-status.ts";
export type { EtcdAccess, EtcdStoreOptions } from "./options.ts";
export { type EtcdStore, etcdStore } from "./store.ts";
