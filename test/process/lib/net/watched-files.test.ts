/**
 * Files that are replaced while they are watched, in every way that is in use for
 * certificates.
 */
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { WatchedFiles } from "../../../../src/lib/net/watched-files.ts";

const NEVER_MS = 2 ** 31 - 1;

let folder = "";
const ends: (() => void)[] = [];
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "tsoracle-files-"));
});
afterEach(() => {
  for (const end of ends.splice(0)) end();
  rmSync(folder, { recursive: true });
});

const at = (name: string): string => join(folder, name);

/**
 * Watches `cert` and `key`, which have the contents "1"; `said` is all that was called back. A
 * "bad" certificate is refused.
 */
function watching(everyMs = NEVER_MS): { readonly files: WatchedFiles; readonly said: string[] } {
  const said: string[] = [];
  const cert = at("cert");
  const key = at("key");
  const one = Buffer.from("1");
  const files = new WatchedFiles({
    files: new Map([cert, key].map((path) => [path, one])),
    everyMs,
    onChange: (contentsOf) => {
      const text = [cert, key].map((path) => Buffer.from(contentsOf(path)).toString()).join(" ");
      if (text.includes("bad")) throw new Error(`refused: ${text}`);
      said.push(text);
    },
    onProblem: (details) => said.push(details.replaceAll(folder, "")),
  });
  ends.push(() => files.stop());
  return { files, said };
}

function write(contents: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(contents)) writeFileSync(at(name), text);
}

/** In one step: a file that is being written is empty for a moment. */
function replace(name: string, text: string): void {
  write({ next: text });
  renameSync(at("next"), at(name));
}

test("a change is reported once, with the contents of all files", async () => {
  write({ cert: "1", key: "1" });
  const { files, said } = watching();
  await files.check();
  expect(said).toEqual([]);
  write({ cert: "2", key: "2" });
  await files.check();
  await files.check();
  write({ new: "3" });
  renameSync(at("new"), at("key"));
  await files.check();
  expect(said).toEqual(["2 2", "2 3"]);
});

test("a link that leads elsewhere is followed, as where Kubernetes replaces a secret", async () => {
  for (const version of ["1", "2"]) {
    mkdirSync(at(`..v${version}`));
    write({ [`..v${version}/cert`]: version, [`..v${version}/key`]: version });
  }
  symlinkSync("..v1", at("..data"));
  for (const name of ["cert", "key"]) symlinkSync(`..data/${name}`, at(name));
  const { files, said } = watching();
  await files.check();
  symlinkSync("..v2", at("..data_tmp"));
  renameSync(at("..data_tmp"), at("..data"));
  rmSync(at("..v1"), { recursive: true });
  await files.check();
  expect(said).toEqual(["2 2"]);
});

test("a missing, empty or refused file is reported once, and is still watched", async () => {
  write({ cert: "1", key: "1" });
  const { files, said } = watching();
  const lookTwice = async (): Promise<string[]> => {
    await files.check();
    await files.check();
    return said.splice(0);
  };
  rmSync(at("cert"));
  expect(await lookTwice()).toEqual(["ENOENT: no such file or directory, stat '/cert'"]);
  write({ cert: "" });
  expect(await lookTwice()).toEqual(["/cert is empty"]);
  write({ cert: "1" });
  expect(await lookTwice(), "nothing has changed after all").toEqual([]);
  write({ cert: "bad" });
  expect(await lookTwice()).toEqual(["refused: bad 1"]);
  write({ key: "2" });
  expect(await lookTwice()).toEqual(["refused: bad 2"]);
  write({ cert: "2" });
  expect(await lookTwice()).toEqual(["2 2"]);
  rmSync(at("cert"));
  mkdirSync(at("cert"));
  expect(await lookTwice()).toEqual(["/cert is not a regular file"]);
});

test("the watcher polls until it is stopped", async () => {
  write({ cert: "1", key: "1" });
  const { files, said } = watching(1);
  replace("cert", "2");
  await expect.poll(() => said).toEqual(["2 1"]);
  replace("cert", "3");
  await expect.poll(() => said).toEqual(["2 1", "3 1"]);
  const last = files.check();
  files.stop();
  replace("cert", "4");
  await last;
  await files.check();
  expect(said).toHaveLength(2);
});
