/** The paths of the monitoring port. */

type Resource = "ok" | "liveness" | "readiness" | "status" | "page" | "metrics";

/** Like Rust tsoracle, the port serves metrics on any other path, for which `/*` stands. */
export const MONITORING_ROUTES = {
  "/": "page",
  "/health": "ok",
  "/healthz": "liveness",
  "/livez": "liveness",
  "/metrics": "metrics",
  "/ready": "readiness",
  "/readyz": "readiness",
  "/readyz/": "readiness",
  "/status.json": "status",
  "/*": "metrics",
} as const;

const RESOURCES = new Map<string, Resource>(Object.entries(MONITORING_ROUTES));

export function findResource(path: string): Resource {
  return RESOURCES.get(path) ?? MONITORING_ROUTES["/*"];
}
