/** The certificates and keys in `test/fixtures/tls`, by names such as `nodes/node.pem`. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

export function locatePem(name: string): string {
  return fileURLToPath(new URL(`../fixtures/tls/${name}`, import.meta.url));
}

export function readPem(name: string): Buffer {
  return readFileSync(locatePem(name));
}
