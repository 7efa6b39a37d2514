/** Issues X.509 certificates with any dates, issuer and usage, without an external tool. */
import {
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from "node:crypto";

export interface Issued {
  readonly name: string;
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly privateKey: KeyObject;
}

interface Wishes {
  /** By default, the certificate is self-signed. The issuer must have an EC key. */
  readonly by?: Issued;
  readonly isCa?: boolean;
  /** The validity, in days from now. */
  readonly days?: readonly [from: number, until: number];
  readonly usage?: "serverAuth" | "clientAuth";
  /** By default, the certificate is for 127.0.0.1. */
  readonly host?: string;
  /**
   * Adds 127.0.0.1 to `host`. The NATS client names no host if it dials an address, and Node then
   * verifies "localhost" in release 20, but that address in release 26.
   */
  readonly hasLoopback?: boolean;
  readonly isRsa?: boolean;
}

export function issue(name: string, wishes: Wishes = {}): Issued {
  const { by, isCa = false, days = [-1, 365], usage, host, isRsa = false } = wishes;
  const { publicKey, privateKey } = isRsa
    ? generateKeyPairSync("rsa", { modulusLength: 2048 })
    : generateKeyPairSync("ec", { namedCurve: "P-256" });
  const ecdsaWithSha256 = sequence(oid("2a8648ce3d040302"));
  const names = host === undefined ? [] : [der(0x82, Buffer.from(host))];
  if (host === undefined || wishes.hasLoopback) names.push(der(0x87, hex("7f000001")));
  const extensions = [
    isCa ? extension("551d13", hex("0101ff")) : extension("551d11", Buffer.concat(names)),
    ...(usage === undefined
      ? []
      : [extension("551d25", oid(`2b060105050703${usage === "serverAuth" ? "01" : "02"}`))]),
  ];
  const body = sequence(
    der(0xa0, hex("020102")),
    der(0x02, hex("01"), randomBytes(8)),
    ecdsaWithSha256,
    commonName(by?.name ?? name),
    sequence(...days.map(time)),
    commonName(name),
    publicKey.export({ type: "spki", format: "der" }),
    der(0xa3, sequence(...extensions)),
  );
  const signature = der(0x03, hex("00"), sign("sha256", body, by?.privateKey ?? privateKey));
  return {
    name,
    cert: Buffer.from(new X509Certificate(sequence(body, ecdsaWithSha256, signature)).toString()),
    key: Buffer.from(privateKey.export({ type: "pkcs8", format: "pem" })),
    privateKey,
  };
}

/** The contents of a file with these certificates. */
export function bundle(...all: readonly Issued[]): Buffer {
  return Buffer.concat(all.map(({ cert }) => cert));
}

/** The certificate file and the key file for `leaf`. */
export function pair(leaf: Issued, ...chain: readonly Issued[]): { cert: Buffer; key: Buffer } {
  return { cert: bundle(leaf, ...chain), key: leaf.key };
}

function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const contents = Buffer.concat(parts);
  const { length } = contents;
  let size = [length];
  if (length >= 256) size = [0x82, length >> 8, length];
  else if (length >= 128) size = [0x81, length];
  return Buffer.concat([Buffer.from([tag, ...size]), contents]);
}

const hex = (text: string): Buffer => Buffer.from(text, "hex");
const sequence = (...parts: readonly Buffer[]): Buffer => der(0x30, ...parts);
const oid = (id: string): Buffer => der(0x06, hex(id));
const extension = (id: string, value: Buffer): Buffer =>
  sequence(oid(id), der(0x04, sequence(value)));
const commonName = (name: string): Buffer =>
  sequence(der(0x31, sequence(oid("550403"), der(0x0c, Buffer.from(name)))));

function time(days: number): Buffer {
  const digits = new Date(Date.now() + days * 86_400_000).toISOString().replaceAll(/\D/g, "");
  return der(0x18, Buffer.from(`${digits.slice(0, 14)}Z`));
}
