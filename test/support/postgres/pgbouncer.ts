/** A real PgBouncer in transaction mode, on loopback. */
import { reservePort } from "../processes/ports.ts";
import { answers, type Host, urlOf } from "./postgres-server.ts";
import { Workplace } from "./workplace.ts";

export class PgBouncer {
  readonly port: number;
  readonly #place = new Workplace("KILL");

  private constructor(port: number) {
    this.port = port;
  }

  /**
   * Pools all databases of a running server, for the superuser and without a password.
   * @param settings further lines of the section `[pgbouncer]`
   */
  static async start(
    server: Host,
    settings: Readonly<Record<string, string>> = {},
  ): Promise<PgBouncer> {
    const pooler = new PgBouncer(await reservePort());
    const place = pooler.#place;
    const lines = Object.entries({
      listen_addr: "127.0.0.1",
      listen_port: pooler.port,
      unix_socket_dir: "",
      auth_type: "trust",
      auth_file: place.write("users.txt", '"postgres" ""\n'),
      pool_mode: "transaction",
      // Consecutive statements of a client run in different sessions, as under load.
      server_round_robin: 1,
      // By default, it waits 15 s after a failed connection to the server.
      server_login_retry: 1,
      log_connections: 0,
      log_disconnections: 0,
      ...settings,
    }).map(([name, value]) => `${name} = ${value}\n`);
    const databases = `[databases]\n* = host=127.0.0.1 port=${server.port}\n`;
    const file = place.write("pgbouncer.ini", `${databases}[pgbouncer]\n${lines.join("")}`);
    try {
      await place.start("pgbouncer", [file], () => answers(pooler));
    } catch (error) {
      await pooler.close();
      throw error;
    }
    return pooler;
  }

  /** `HOST:PORT` */
  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get url(): string {
    return urlOf([this]);
  }

  close(): Promise<void> {
    return this.#place.close();
  }
}
