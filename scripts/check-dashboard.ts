/**
 * Checks the dashboard against the types in Grafana's SDK: every field must be known, and every
 * required field must be present. Requires Go. Run it with `npx tsx scripts/check-dashboard.ts`.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const DASHBOARD = fileURLToPath(new URL("../deploy/grafana/tsoracle.json", import.meta.url));
const SDK = "github.com/grafana/grafana-foundation-sdk/go";

const MODULE = `module check
go 1.21
require ${SDK} v0.0.22
`;
const PROGRAM = `package main

import (
	"fmt"
	"os"

	"${SDK}/cog/plugins"
	"${SDK}/dashboard"
)

func main() {
	plugins.RegisterDefaultPlugins()
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		panic(err)
	}
	parsed := dashboard.Dashboard{}
	format := parsed.UnmarshalJSONStrict(text)
	// An error with an empty message is an empty list of errors.
	for _, err := range []error{format, parsed.Validate()} {
		if err != nil && err.Error() != "" {
			fmt.Println(err)
			defer os.Exit(1)
		}
	}
	fmt.Println(len(parsed.Panels), "panels and rows")
}
`;

const folder = mkdtempSync(join(tmpdir(), "tsoracle-dashboard-"));
try {
  writeFileSync(join(folder, "go.mod"), MODULE);
  writeFileSync(join(folder, "main.go"), PROGRAM);
  const { status, error } = spawnSync("go", ["run", "-mod=mod", ".", DASHBOARD], {
    cwd: folder,
    stdio: "inherit",
  });
  if (error !== undefined) throw error;
  process.exitCode = status ?? 1;
} finally {
  rmSync(folder, { recursive: true });
}
