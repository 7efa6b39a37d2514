/**
 * Node's modules for TLS, loaded on first use. An `import` would also evaluate their lazy exports,
 * such as the root certificates and Web Crypto, in programs that never use TLS.
 */

export function nodeTls(): typeof import("node:tls") {
  return process.getBuiltinModule("node:tls");
}

export function nodeCrypto(): typeof import("node:crypto") {
  return process.getBuiltinModule("node:crypto");
}
