/** The certificates that a follower trusts when it connects to the leader. */
import { readFileSync } from "node:fs";
import { createSecureContext, rootCertificates, type SecureContext } from "node:tls";
import { contextOptions, joinPems, type Pem } from "../../lib/net/certificates.ts";
import type { ListenerTls } from "../../lib/net/tls-listener.ts";

/** Trusts this node's certificates and client CAs, in addition to the CAs of the process. */
export function createForwardingContext({ cert, key, clientCa = "" }: ListenerTls): SecureContext {
  const added = joinPems([cert, clientCa, readExtraCas()]).toString();
  const options = contextOptions({ ca: added, cert, key });
  // The option `ca` replaces the CAs of the process, and those of OpenSSL cannot be listed. Only an
  // undocumented method adds to them, which other runtimes may not have.
  const secure = createSecureContext({ ...options, ca: undefined });
  if (typeof secure.context?.addCACert !== "function") {
    return createSecureContext({ ...options, ca: [added, ...rootCertificates].join("\n") });
  }
  secure.context.addCACert(added);
  return secure;
}

/** Node 20 omits these from a context to which a CA is added. */
function readExtraCas(): Pem {
  const file = process.env["NODE_EXTRA_CA_CERTS"];
  try {
    return file === undefined ? "" : readFileSync(file);
  } catch {
    return ""; // Node also ignores an unreadable file, after a warning at startup
  }
}
