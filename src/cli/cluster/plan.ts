/**
 * Chooses the ports of `tsoracle cluster`. The peer addresses are part of the cluster's
 * configuration and must be the same at every start, so they are stored in the data directory.
 */
import { once } from "node:events";
import { readFile, rename, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { isErrno, listIfExists } from "../../lib/disk/disk.ts";
import { FILE_MODE } from "../../lib/disk/modes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { isFirstRun, permitFounding } from "./founding.ts";

interface Ports {
  /** The client ports of nodes 1, 2 and 3. */
  readonly clients: readonly number[];
  /** The peer ports of nodes 1, 2 and 3. They never change after the first start. */
  readonly peers: readonly number[];
  /** The ports of nodes 1, 2 and 3 for metrics and the status page. */
  readonly metrics: readonly number[];
}

/** A directory written by an earlier release has no metrics ports. */
type LastPorts = Omit<Ports, "metrics"> & Partial<Pick<Ports, "metrics">>;

export interface ClusterPlan extends Ports {
  readonly directory: string;
}

const FILE = "cluster.json";
/** Renamed to `FILE` once it is complete. An interrupted start can leave it behind. */
const UNFINISHED = `${FILE}.tmp`;
const PREFERRED = [50_551, 50_552, 50_553] as const;
const PREFERRED_METRICS = [9_551, 9_552, 9_553] as const;
/** Port 0 lets the operating system choose a free port. */
const ANY = [0, 0, 0] as const;

/**
 * Chooses the ports and, if they differ from those of the previous run, stores them in the data
 * directory. The first run creates that directory, with the permit to found the cluster.
 * @param clientPorts the ports that the user requested
 * @throws OracleError if the directory contains other data; ExitError if a port is unavailable or
 * the ports cannot be stored.
 */
export async function planCluster(
  directory: string,
  clientPorts: readonly number[] | undefined,
): Promise<ClusterPlan> {
  const last = await readPorts(directory);
  const clients = clientPorts ?? last?.clients;
  const peers = last?.peers ?? ANY;
  const ports = await findFreeChoice(
    (clients === undefined ? [PREFERRED, ANY] : [clients]).flatMap((each) =>
      // Nothing depends on the metrics ports, so any free ports are acceptable.
      [last?.metrics ?? PREFERRED_METRICS, ANY].map((metrics) => [...each, ...peers, ...metrics]),
    ),
  );
  const chosen: Ports = {
    clients: ports.slice(0, 3),
    peers: ports.slice(3, 6),
    metrics: ports.slice(6),
  };
  if (last === undefined) await permitFounding(directory);
  if (!isDeepStrictEqual(chosen, last)) await writePorts(directory, chosen);
  return { directory, ...chosen };
}

/**
 * Replaces the file atomically. The previous ports must survive an interruption, because the nodes'
 * data cannot be used without them.
 */
async function writePorts(directory: string, ports: Ports): Promise<void> {
  const path = join(directory, FILE);
  const unfinished = join(directory, UNFINISHED);
  try {
    await writeFile(unfinished, `${JSON.stringify(ports)}\n`, { mode: FILE_MODE, flush: true });
    await rename(unfinished, path);
    await nodeDisk.syncDirectory(directory);
  } catch (error) {
    throw new ExitError(EXIT.failed, `cannot write ${path}: ${messageOf(error)}`);
  }
}

/** Returns the ports of the previous run, or `undefined` on the first run. */
async function readPorts(directory: string): Promise<LastPorts | undefined> {
  const found = await listIfExists(nodeDisk, directory);
  const names = found.filter((name) => name !== UNFINISHED);
  if (await isFirstRun(directory, names)) return undefined;
  const fault = (why: string): OracleError =>
    new OracleError(
      "TSO_WRONG_FORMAT",
      `${directory} is not a \`tsoracle cluster\` directory: ${why}. Check --data-dir; a cluster in a new directory starts every sequence at 0`,
    );
  if (!names.includes(FILE)) throw fault(`it contains ${names[0]} but no ${FILE}`);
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
  throw fault(`${FILE} does not list three valid ports for each purpose`);
}

/**
 * Returns the result of `probePorts` for the first choice whose ports are all free.
 * @throws ExitError for the last choice if no choice is free
 */
async function findFreeChoice(choices: readonly (readonly number[])[]): Promise<readonly number[]> {
  const [choice = [], ...others] = choices;
  if (others.length === 0) return probePorts(choice);
  return probePorts(choice).catch(() => findFreeChoice(others));
}

/**
 * Returns `ports` with each 0 replaced by a free port.
 * @throws ExitError if a port is in use, or this user is not permitted to use it.
 */
async function probePorts(ports: readonly number[]): Promise<readonly number[]> {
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
