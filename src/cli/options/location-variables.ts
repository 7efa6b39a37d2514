/** The settings which show that the state is not in a single server's directory. */
import { environmentName } from "./config.ts";

/** The options that locate a state, by the `serve` command that reads them. */
export const LOCATION_KEYS = {
  paxos: [
    ...["data-dir", "node-id", "peers", "tso-peers", "join", "peer-listen", "peer-advertise"],
    ...["app", "archive-dir", "move-from"],
  ],
  etcd: ["etcd-endpoints", "etcd-prefix"],
  postgres: ["postgres-url", "postgres-schema"],
} as const;

export interface OtherLocation {
  readonly variable: string;
  /** The `serve` command that reads the variable. */
  readonly command: string;
}

/** An empty variable counts, because its value may have been lost in a substitution. */
export function findOtherLocation(): OtherLocation | undefined {
  return Object.entries(LOCATION_KEYS)
    .flatMap(([command, keys]) =>
      keys.map((key) => ({ command, variable: environmentName({ long: `--${key}` }) })),
    )
    .find(({ variable }) => process.env[variable] !== undefined);
}
