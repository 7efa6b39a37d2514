import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { readFile } from "../support/manual.ts";

type Versions = Readonly<Record<string, string>>;

const manifest: {
  readonly dependencies: Versions;
  readonly devDependencies: Versions;
  readonly peerDependencies: Versions;
} = JSON.parse(readFile("package.json"));
const [, runtime = "", optional = "", development = ""] = readFile(
  "docs/internals/dependencies.md",
).split(/^## (?:Runtime|Optional|Development)$/m);
/** What is optional is installed here for its tests, and has its row there. */
const onlyHere = Object.fromEntries(
  Object.entries(manifest.devDependencies).filter(([name]) => !(name in manifest.peerDependencies)),
);

describe.each([
  ["dependencies", manifest.dependencies, runtime],
  ["peerDependencies", manifest.peerDependencies, optional],
  ["devDependencies", onlyHere, development],
] as const)("docs/internals/dependencies.md and %s", (_, versions, section) => {
  const rows = [...section.matchAll(/^\| `([^`]+)` *\| (.+?) *\| (.+?) *\|$/gm)];

  test("name the same packages, once each", () => {
    const [others = ""] = /^The other tools.*?\n\n/ms.exec(section) ?? [];
    const names = [...rows, ...others.matchAll(/`([^`]+)`/g)].map(([, name]) => name);
    expect(names.toSorted()).toEqual(Object.keys(versions).toSorted());
  });

  test("agree with the licence of each installed package", () => {
    const installed = (name: string): string =>
      JSON.parse(readFile(`node_modules/${name}/package.json`)).license.replace(/^\((.*)\)$/, "$1");
    // Only `check-kafka.ts` installs Kafka's client.
    const present = rows.filter(([, name]) => name !== "@platformatic/kafka");
    expect(present.map(([, name = "", licence]) => `${name} ${licence}`)).toEqual(
      present.map(([, name = ""]) => `${name} ${installed(name)}`),
    );
  });
});

test("no release of an optional peer in an application blocks the installation", () => {
  const ranges = Object.entries(manifest.peerDependencies);
  expect(ranges.filter(([, range]) => range !== "*")).toEqual([]);
});

test("the setting for pnpm names every runtime or peer dependency that has an install script", () => {
  const { packages } = JSON.parse(readFile("package-lock.json"));
  const names = Object.keys(packages)
    .filter((path) => packages[path].hasInstallScript)
    .map((path) => ({ name: path.replace(/.*node_modules\//, ""), isDev: packages[path].dev }))
    .filter(({ name, isDev }) => !isDev || name in packages[""].peerDependencies)
    .map(({ name }) => name);
  const [setting = ""] = /^allowBuilds:[^`]*/m.exec(readFile("docs/reference/platforms.md")) ?? [];
  expect(parse(setting).allowBuilds).toEqual(
    Object.fromEntries(names.map((name) => [name, false])),
  );
});

test.each(["docs/guides/jetstream.md", "docs/reference/platforms.md"])(
  "%s names the oldest nats-server that is tested",
  (page) => {
    const script = readFile("scripts/checks/check-oldest-nats.ts");
    const [, version] = /^const VERSION = "(.+)"/m.exec(script) ?? expect.fail();
    expect(readFile(page).match(/(?<=nats-server )\d+\.\d+\.\d+/g)).toContain(version);
  },
);
