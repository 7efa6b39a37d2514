import { dashboard } from "./dashboard.ts";
import { metricsPage } from "./metrics-page.ts";
import { rules, ruleTests } from "./rules.ts";

/** Returns the content of each generated file, keyed by its path in the repository. */
export function generatedFiles(): Readonly<Record<string, string>> {
  return {
    "deploy/grafana/tsoracle.json": dashboard(),
    "deploy/prometheus/rules.yml": rules(),
    "deploy/prometheus/rules.test.yml": ruleTests(),
    // Helm reads only files inside the chart, and npm does not pack symbolic links.
    "deploy/helm/tsoracle/files/dashboard.json": dashboard(),
    "deploy/helm/tsoracle/files/rules.yml": rules(),
    "docs/reference/metrics.md": metricsPage(),
  };
}
