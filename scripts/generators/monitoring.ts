/**
 * Generates the Prometheus rules, the Grafana dashboard and the metrics reference from
 * `src/server/monitoring/metrics/series.ts` and the definitions in `scripts/generators/monitoring/`.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { generatedFiles } from "./monitoring/generated-files.ts";

for (const [path, text] of Object.entries(generatedFiles())) {
  const file = fileURLToPath(new URL(`../../${path}`, import.meta.url));
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
  console.log(path);
}
