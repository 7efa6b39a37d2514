/** Separate `tsoracle serve etcd` processes that share one etcd cluster. */
import { reservePorts } from "../processes/ports.ts";
import { StoreOracles } from "../stores/store-oracles.ts";
import type { EtcdCluster } from "./etcd-cluster.ts";

export class EtcdOracles extends StoreOracles {
  readonly etcd: EtcdCluster;

  private constructor(etcd: EtcdCluster, ports: readonly number[], args: readonly string[]) {
    super(ports, ["etcd", "--etcd-endpoints", etcd.endpoints.join(","), ...args]);
    this.etcd = etcd;
  }

  static async start(etcd: EtcdCluster, count: number, args: readonly string[] = []) {
    return new EtcdOracles(etcd, await reservePorts(count), args);
  }

  override async end(): Promise<void> {
    await super.end();
    await this.etcd.close();
  }
}
