/** Builds and runs programs that use the package with Next.js and with webpack. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { findSamples, readFile } from "../../test/support/manual.ts";
import { Running } from "../../test/support/processes/server-process.ts";
import { BACKENDS, manifest, run, writeFiles } from "./user.ts";

const INSTALL = ["install", "--ignore-scripts", "--prefer-offline"];
const NEXT_PACKAGES = ["next@16.5.3", "react@19.3.1", "react-dom@19.3.1"];
const NEXT = "node_modules/next/dist/bin/next";
const SERVER_MS = 300_000;

/** Without these settings, a build sends telemetry, and looks up advisories and packages. */
const NEXT_CONFIG = "export default { experimental: { agentUpgrade: false } };";
const NEXT_ENVIRONMENT = { NEXT_TELEMETRY_DISABLED: "1", NEXT_IGNORE_INCORRECT_LOCKFILE: "1" };

const ROUTE = `
import { getNode } from "../../ledger.ts";

export async function POST(request) {
  const node = await getNode();
  return new Response(await node.machines.ledger.issue(await request.text()));
}
`;

/** Next.js gives pages and routes separate copies of a module, which must share the node. */
const PAGE = `
import { getNode } from "../ledger.ts";

export const dynamic = "force-dynamic";

export default async function Page() {
  const node = await getNode();
  return <p>{await node.read(({ ledger }) => ledger.invoices.get("a"))}</p>;
}
`;

const LAYOUT = `
export default function Layout({ children }) {
  return <html><body>{children}</body></html>;
}
`;

/** A missing optional package is a warning. Any other warning fails the build. */
const WEBPACK = `
import { resolve } from "node:path";
import { promisify } from "node:util";
import webpack from "webpack";

const stats = await promisify(webpack)({
  mode: "production",
  target: "node20.19",
  optimization: { minimize: false }, // It is slow, and the builds of Next.js are minified.
  entry: "./main.mjs",
  output: { path: resolve("out") },
  ignoreWarnings: [(warning) => warning.name === "ModuleNotFoundError"],
});
if (stats.hasErrors() || stats.hasWarnings()) throw new Error(stats.toString("errors-warnings"));
`;

/** Runs the application guide's recipe, as each of the two bundlers of Next.js builds it. */
export async function checkNext(user: string, tarball: string): Promise<void> {
  run(user, "npm", [...INSTALL, tarball, ...NEXT_PACKAGES]);
  writeFiles(user, { "ledger.ts": readRecipe(), "next.config.mjs": NEXT_CONFIG });
  writeFiles(join(user, "app"), { "layout.js": LAYOUT, "page.js": PAGE });
  writeFiles(join(user, "app/invoices"), { "route.js": ROUTE });
  for (const bundler of ["--turbopack", "--webpack"]) {
    run(user, process.execPath, [NEXT, "build", bundler], NEXT_ENVIRONMENT);
    const first = await issueInvoices(user, ["a", "b", "a"], { LEDGER_INIT: "1" });
    assert.deepEqual(first, ["INV-1", "INV-2", "INV-1"]);
    assert.deepEqual(await issueInvoices(user, ["c", "b"]), ["INV-3", "INV-2"]);
    rmSync(join(user, "data"), { recursive: true });
  }
}

function readRecipe(): string {
  const page = "docs/guides/application.md";
  const samples = findSamples(readFile(page));
  const recipe = samples.find(({ source }) => source.includes("function getNode("));
  assert.ok(recipe, `${page} has no sample that defines getNode`);
  return recipe.source;
}

/** Starts the built application, issues an invoice for each order, reads the page, and kills it. */
async function issueInvoices(
  user: string,
  orders: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string[]> {
  const server = new Running([NEXT, "start", "--hostname", "127.0.0.1", "--port", "0"], {
    program: process.execPath,
    cwd: user,
    env: { ...NEXT_ENVIRONMENT, ...env },
  });
  const deadline = setTimeout(() => server.killNow(), SERVER_MS);
  try {
    const findUrl = () => /http:\/\/127\.0\.0\.1:\d+(?=\D)/.exec(server.stdout)?.[0];
    const url = await server.until("it listened", findUrl);
    const request = async (path: string, options?: RequestInit) => {
      const response = await fetch(url + path, options);
      assert.ok(response.ok, `${path} has the status ${response.status}\n${server.stderr}`);
      return response.text();
    };
    const invoices: string[] = [];
    for (const body of orders) invoices.push(await request("/invoices", { method: "POST", body }));
    assert.match(await request("/"), /<p>INV-1<\/p>/);
    return invoices;
  } finally {
    clearTimeout(deadline);
    await server.kill();
  }
}

/**
 * Bundles every entry point without the optional packages, and runs it without `node_modules`.
 * @param programs the sources of `program.ts` and of the README's program, as ES modules
 */
export function checkWebpack(
  user: string,
  tarball: string,
  programs: { readonly program: string; readonly ledger: string },
): void {
  run(user, "npm", [...INSTALL, tarball, "webpack@5.114.5"]);
  const subpaths = Object.keys(manifest.typesVersions["*"]);
  const entries = [manifest.name, ...subpaths.map((path) => `${manifest.name}/${path}`)];
  writeFiles(user, {
    "build.mjs": WEBPACK,
    "backends.mjs": BACKENDS,
    "program.mjs": programs.program,
    "ledger.mjs": programs.ledger,
    "main.mjs": [
      // A use of the whole namespace prevents webpack from dropping any export.
      ...entries.map((entry) => `console.log(Object.values(await import("${entry}")).length);`),
      'await import("./backends.mjs");',
      'await (await import("./program.mjs")).done;',
      'await import("./ledger.mjs");',
    ].join("\n"),
  });
  run(user, process.execPath, ["build.mjs"]);
  rmSync(join(user, "node_modules"), { recursive: true });
  const issued = run(user, process.execPath, ["out/main.js", "--init"]);
  assert.match(issued, /^order-2 \{ number: 2n,/m);
  assert.equal(run(user, process.execPath, ["out/main.js"]), issued);
}
