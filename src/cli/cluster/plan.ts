/**
 * The ports of `tsoracle cluster`. The nodes' addresses for each other are part of the cluster's
 * configuration, so every start must use the same ones: a file in the data directory keeps them.
 */
import { once } from "node:events";
import { readFile, rename, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { messageOf, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import { isErrno, listIfExists } from "../../disk/disk.ts";
import { nodeDisk } from "../../disk/node-disk.ts";

interface Ports {
  /** Ports of nodes 1, 2 and 3 for clients. */
  readonly clients: readonly number[];
  /** Ports of nodes 1, 2 and 3 for each other. They never change after the first start. */
  readonly peers: readonly number[];
  /** Ports of nodes 1, 2 and 3 for metrics and the status page. */
  readonly metrics: readonly number[];
}

/** A directory of an earlier release has no ports for metrics. */
type LastPorts = Omit<Ports, "metrics"> & Partial<Pick<Ports, "metrics">>;

export interface ClusterPlan extends Ports {
  readonly directory: string;
}

const FILE = "cluster.json";
/** Becomes `FILE` once it is complete. An interrupted start can leave it behind. */
const UNFINISHED = `${FILE}.tmp`;
const PREFERRED = [50_551, 50_552, 50_553] as const;
const PREFERRED_METRICS = [9_551, 9_552, 9_553] as const;
/** Free ports that the system chooses. */
const ANY = [0, 0, 0] as const;

/**
 * Chooses the ports. If they are not those of the last start, writes them to the data directory,
 * which it creates. `clientPorts` are those that the user asked for.
 * @throws OracleError for a directory that holds something else; ExitError for a port that cannot
 * be used, or if the ports cannot be written.
 */
export async function planCluster(
  directory: string,
  clientPorts: readonly number[] | undefined,
): Promise<ClusterPlan> {
  const last = await readPorts(directory);
  const clients = clientPorts ?? last?.clients;
  const peers = last?.peers ?? ANY;
  const ports = await firstFree(
    (clients === undefined ? [PREFERRED, ANY] : [clients]).flatMap((each) =>
      // nothing depends on the ports for metrics: others will do
      [last?.metrics ?? PREFERRED_METRICS, ANY].map((metrics) => [...each, ...peers, ...metrics]),
    ),
  );
  const chosen: Ports = {
    clients: ports.slice(0, 3),
    peers: ports.slice(3, 6),
    metrics: ports.slice(6),
  };
  if (!isDeepStrictEqual(chosen, last)) await writePorts(directory, chosen);
  return { directory, ...chosen };
}

/**
 * Replaces the file in one step. If this is interrupted, the ports of the last start must remain:
 * without them, the nodes' data cannot be used.
 */
async function writePorts(directory: string, ports: Ports): Promise<void> {
  await nodeDisk.makeDirectory(directory);
  const path = join(directory, FILE);
  const unfinished = join(directory, UNFINISHED);
  try {
    await writeFile(unfinished, `${JSON.stringify(ports)}\n`, { flush: true });
    await rename(unfinished, path);
    await nodeDisk.syncDirectory(directory);
  } catch (error) {
    throw new ExitError(EXIT.failed, `cannot write ${path}: ${messageOf(error)}`);
  }
}

/** The ports of the last start; `undefined` if this is the first. */
async function readPorts(directory: string): Promise<LastPorts | undefined> {
  const found = await listIfExists(nodeDisk, directory);
  const names = found.filter((name) => name !== UNFINISHED);
  if (names.length === 0) return undefined;
  const fault = (why: string): OracleError =>
    new OracleError(
      "TSO_WRONG_FORMAT",
      `${directory} is not a directory of \`tsoracle cluster\`: ${why}. Check --data-dir; a cluster in another directory begins every sequence at 0`,
    );
  if (!names.includes(FILE)) throw fault(`it holds ${names[0]} but no ${FILE}`);
  try {
    const text = await readFile(join(directory, FILE), "utf8");
    const { clients, peers, metrics }: LastPorts = JSON.parse(text);
    const isValid = [clients, peers, metrics ?? PREFERRED_METRICS].every(
      (ports) => ports.length === 3 && ports.every((port) => port > 0 && port < 65_536),
    );
    if (isValid) return { clients, peers, ...(metrics && { metrics }) };
  } catch (error) {
    throw fault(`${FILE}: ${messageOf(error)}`);
  }
  throw fault(`${FILE} does not have three ports for each purpose`);
}

/**
 * The first of `choices` whose ports are free, as `freePorts` returns it.
 * @throws ExitError about the last one, if none is
 */
async function firstFree(choices: readonly (readonly number[])[]): Promise<readonly number[]> {
  const [choice = [], ...others] = choices;
  if (others.length === 0) return freePorts(choice);
  return freePorts(choice).catch(() => firstFree(others));
}

/**
 * `ports`, with a free port for each 0.
 * @throws ExitError naming a port that is in use, or that this user may not use.
 */
async function freePorts(ports: readonly number[]): Promise<readonly number[]> {
  const servers = ports.map((port) => createServer().listen(port, "127.0.0.1"));
  try {
    await Promise.all(servers.map((server) => once(server, "listening")));
    return servers.map((server) => (server.address() as AddressInfo).port);
  } catch (error) {
    const hint = isErrno(error, "EADDRINUSE") ? ": is this cluster already running?" : "";
    throw usageError(`${messageOf(error)}${hint}`);
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}
