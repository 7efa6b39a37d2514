/** The ports through which the nodes of a system reach each other. */
import { startChild } from "../served.ts";

export interface Links {
  /** One for each given port. */
  readonly ports: readonly number[];
  close(): Promise<void>;
}

/** @param delayMs in each direction. Without a delay, the nodes connect directly. */
export async function startLinks(ports: readonly number[], delayMs: number): Promise<Links> {
  if (delayMs === 0) return { ports, close: async () => undefined };
  const proxy = await startChild<Pick<Links, "ports">>({
    script: "arrivals/delay-proxy.ts",
    args: [delayMs, ...ports].map(String),
  });
  return { ports: proxy.first.ports, close: () => proxy.close() };
}
