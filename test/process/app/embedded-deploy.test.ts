/** Rolling deploys of an `embedMachines` application, under calls that are never retried. */
import { randomInt } from "node:crypto";
import { afterAll, describe, expect, onTestFailed, onTestFinished, test } from "vitest";
import { createStream, dial } from "../../../examples/bring-your-own-log/brokers.ts";
import { JetStreamServers } from "../../support/jetstream-servers.ts";
import { LOG_SCHEMA } from "../../support/postgres/log-schema.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import { EmbeddedPods, type Pod, type PodLog } from "../../support/processes/embedded-pods.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import {
  linkLogClients,
  locateModule,
  PREVIOUS_RELEASE,
  unpackReleasedBuild,
} from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { isMissing, TOOLS_ENV } from "../../support/tools.ts";
import { until } from "../../support/until.ts";

/** The `release` of a pod, which is `undefined` for the present build. */
type Build = string | undefined;

/** An upgrade and its rollback start nine processes, and wait for three elections. */
const LIMIT = { timeout: 600_000 };

const processes = new Processes();
afterAll(() => processes.end());

test.skipIf(isMissing("postgres"))(
  "deploys that overlap processes with the same IDs and with random IDs fail no call",
  LIMIT,
  async () => {
    const pods = createPods(await startPostgres());
    for (const node of [1, 2]) await pods.start({ node });
    // Each deploy replaces every process, and therefore also the leader.
    for (const chooseId of [(old: Pod) => old.options.node, () => randomInt(2 ** 47)]) {
      for (const old of pods.running.toReversed()) {
        await pods.start({ node: chooseId(old) });
        await pods.stop([old]);
        await pods.waitForAnswers();
      }
    }
    await pods.audit();
    expect(pods.failures).toEqual([]);
  },
);

describe(`no call fails during an upgrade from ${PREVIOUS_RELEASE} and its rollback`, () => {
  test.skipIf(isMissing("postgres"))("on PostgreSQL", LIMIT, async () => {
    await upgradeAndRollBack(await startPostgres());
  });

  test.skipIf(!isNightly || isMissing("nats-server"))("on JetStream", LIMIT, async () => {
    await upgradeAndRollBack(await startJetStream());
  });
});

async function upgradeAndRollBack(log: PodLog): Promise<void> {
  const command = unpackReleasedBuild(processes.directory());
  linkLogClients(command);
  const release = locateModule(command, "");
  const pods = createPods(log);
  await pods.start({ node: 1, release });
  await pods.start({ node: 2, release }, { node: 3, release });
  await replaceAll(pods, release, undefined);
  await replaceAll(pods, undefined, release);
  await pods.audit();
  expect(pods.failures).toEqual([]);
}

/** Replaces a follower, a leader with a follower of each build, and then the last as a leader. */
async function replaceAll(pods: EmbeddedPods, from: Build, to: Build): Promise<void> {
  const replace = async (pod: Pod) => {
    await pods.stop([pod]);
    // The others must answer first, because a restarted leader claims immediately.
    await pods.waitForAnswers();
    await pods.start({ node: pod.options.node, release: to });
  };
  const [, follower] = await pods.findRoles();
  await replace(follower ?? expect.fail("no pod follows"));
  await replace(await callUnderLeader(pods, from));
  await callUnderLeader(pods, to);
  await replace(await callUnderLeader(pods, from));
  expect(pods.running.map((pod) => pod.options.release)).toEqual([to, to, to]);
}

/** A busy machine can cause an election at any time, so the leader is checked after the calls. */
function callUnderLeader(pods: EmbeddedPods, build: Build): Promise<Pod> {
  return until(`a pod of ${build ?? "the present build"} keeps the leadership`, async () => {
    const [before] = await pods.findRoles();
    const hasBuild = (pod: Pod) => pod.options.release === build;
    if (!hasBuild(before)) pods.running.find(hasBuild)?.bid();
    await pods.waitForAnswers();
    const [after] = await pods.findRoles();
    return after === before && hasBuild(after) ? after : undefined;
  });
}

function createPods(log: PodLog): EmbeddedPods {
  const pods = new EmbeddedPods(log);
  onTestFinished(() => pods.close());
  onTestFailed(() => void process.stderr.write(pods.output));
  return pods;
}

async function startPostgres(): Promise<PodLog> {
  const server = await PostgresServer.start();
  onTestFinished(() => server.close());
  await server.sql(LOG_SCHEMA);
  return { type: "postgres", url: server.url };
}

async function startJetStream(): Promise<PodLog> {
  const servers = new JetStreamServers(await reservePorts(9), TOOLS_ENV);
  onTestFinished(() => servers.stop());
  const connection = await dial(servers.servers);
  onTestFinished(() => connection.close());
  await createStream(connection, "billing");
  return {
    type: "jetstream",
    servers: servers.servers,
    monitoring: servers.monitoring,
    stream: "billing",
  };
}
