/**
 * Builds the site from the manual and from TSDoc, with the tools of `docs/site`.
 *
 *     npm run docs             serves the site on localhost; restart it to see an edit
 *     npm run docs -- build    writes it to docs/site/dist
 */
import { spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { extname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const site = join(root, "docs/site");
const pages = join(site, "pages");

const SOURCE_FOLDERS = ["examples", "deploy", "proto"];
const LANGUAGES = new Map([
  [".ts", "ts"],
  [".json", "json"],
  [".proto", "proto"],
  [".service", "ini"],
  [".sh", "sh"],
  [".yaml", "yaml"],
  [".yml", "yaml"],
]);

const [command = "serve", ...extra] = process.argv.slice(2);
if (!["serve", "build"].includes(command) || extra.length > 0) {
  console.error("Usage: npm run docs [-- build]");
  process.exit(2);
}

run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline");
copyPages();
writeSourcePages();
run("node_modules/.bin/typedoc");
run("node_modules/.bin/vitepress", command === "build" ? "build" : "dev");

/** The copy keeps the repository's layout, so that relative links work in both. */
function copyPages(): void {
  rmSync(pages, { recursive: true, force: true });
  const manual = readdirSync(join(root, "docs"))
    .filter((name) => name !== "site")
    .map((name) => join("docs", name));
  for (const path of [
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    ...manual,
    ...SOURCE_FOLDERS,
  ]) {
    cpSync(join(root, path), join(pages, path), { recursive: true });
  }
}

/** The manual links to examples and deployment files. Each gets a page that shows it. */
function writeSourcePages(): void {
  const files = SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(join(pages, folder), { recursive: true, withFileTypes: true }),
  ).filter((entry) => entry.isFile() && !entry.name.endsWith(".md"));
  for (const { parentPath, name } of files) {
    const path = join(parentPath, name);
    const page = [
      "---\nsearch: false\n---",
      `# \`${relative(pages, path)}\``,
      `~~~~${LANGUAGES.get(extname(name)) ?? "text"}\n${readFileSync(path, "utf8")}~~~~`,
    ];
    writeFileSync(`${path}.md`, page.join("\n\n"));
    rmSync(path);
  }
}

function run(program: string, ...args: readonly string[]): void {
  const { status, error } = spawnSync(program, args, { cwd: site, stdio: "inherit" });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}
