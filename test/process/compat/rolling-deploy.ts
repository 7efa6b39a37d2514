/** Replaces the build of an application's three nodes one at a time, so that each build leads the other. */
import { expect } from "vitest";
import type { Build, ExposingCluster } from "../../support/processes/exposing-cluster.ts";

export class RollingDeploy {
  /** The build that each node runs. */
  readonly builds: Build[];
  readonly #cluster: ExposingCluster;
  readonly #call: () => Promise<void>;

  /** @param call Makes and checks the calls of one stage. */
  constructor(cluster: ExposingCluster, running: Build, call: () => Promise<void>) {
    this.builds = cluster.endpoints.map(() => running);
    this.#cluster = cluster;
    this.#call = call;
  }

  async replaceAll(from: Build, to: Build): Promise<void> {
    await this.#replaceFollower(from, to);
    await this.#callUnderLeader(from);
    await this.#replaceFollower(from, to);
    await this.#callUnderLeader(to);
    await this.restart(this.builds.indexOf(from), to);
    await this.#call();
  }

  async restart(index: number, build: Build): Promise<void> {
    expect(await this.#cluster.nodes[index]?.stop()).toMatchObject({ code: 0 });
    this.builds[index] = build;
    await this.#cluster.start(index, build);
  }

  async #replaceFollower(from: Build, to: Build): Promise<void> {
    const leader = await this.#cluster.findLeader();
    const follower = this.builds.findIndex((build, index) => build === from && index !== leader);
    await this.restart(follower, to);
  }

  /** A busy machine can cause an election at any time, so the leader is checked after the calls. */
  async #callUnderLeader(build: Build): Promise<void> {
    for (let attempts = 0; attempts < 10; attempts++) {
      const leader = await this.#cluster.findLeader();
      if (this.builds[leader] !== build) {
        await this.restart(leader, this.builds[leader] ?? build);
        continue;
      }
      await this.#call();
      if ((await this.#cluster.findLeader()) === leader) return;
    }
    expect.fail(`no node of ${build.library} kept the leadership`);
  }
}
