import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";

const BLOCK = 512;

/**
 * Unpacks a `.tar.gz` fixture without the program `tar`, which `npm test` must not need.
 * @throws Error for entries other than files and directories with names of up to 100 bytes.
 */
export function unpack(archive: string, directory: string): void {
  const tar = gunzipSync(readFileSync(archive));
  for (let at = 0; at < tar.length && tar[at] !== 0;) {
    const field = (offset: number, length: number): string =>
      tar.toString("utf8", at + offset, at + offset + length).replace(/\0.*/s, "");
    const name = field(0, 100);
    const type = field(156, 1);
    const prefix = field(345, 155);
    const mode = Number.parseInt(field(100, 8), 8);
    const size = Number.parseInt(field(124, 12), 8);
    if (!["0", "5"].includes(type) || prefix !== "") {
      throw new Error(`${archive}: cannot unpack ${name}, of type ${type}`);
    }
    const path = join(directory, name);
    mkdirSync(type === "5" ? path : dirname(path), { recursive: true });
    if (type === "0") writeFileSync(path, tar.subarray(at + BLOCK, at + BLOCK + size), { mode });
    at += BLOCK + Math.ceil(size / BLOCK) * BLOCK;
  }
}
