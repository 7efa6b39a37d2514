/** Separate `tsoracle serve etcd` processes that share one etcd cluster. */
import { reservePorts } from "../processes/ports.ts";
import { initialiseStore, StoreOracles } from "../stores/store-oracles.ts";
import type { EtcdCluster } from "./etcd-cluster.ts";

export class EtcdOracles extends StoreOracles {
  readonly etcd: EtcdCluster;

  private constructor(etcd: EtcdCluster, ports: readonly number[]) {
    super(ports, ["etcd", "--etcd-endpoints", etcd.endpoints.join(",")]);
    this.etcd = etcd;
  }

  static async start(etcd: EtcdCluster, count: number) {
    await initialiseStore(["--etcd-endpoints", etcd.endpoints.join(",")]);
    return new EtcdOracles(etcd, await reservePorts(count));
  }

  override async end(): Promise<void> {
    await super.end();
    await this.etcd.close();
  }
}
