/** Finds header blocks and trailers that make a message malformed (RFC 9113, 8.1 to 8.3). */
import type { HeaderList } from "./hpack/decoder.ts";
import type { Field } from "./hpack/field.ts";
import type { Stream } from "./stream.ts";

export type Role = "server" | "client";

/** A decoded header block: of a request, a response, or trailers. */
export interface Block<Meaning> {
  readonly fields: readonly Field[];
  /** Whether the block exceeded the size limit, in which case `fields` is truncated. */
  readonly isTooLarge: boolean;
  /** Whether it begins a request or a response. If not, it holds trailers. */
  readonly isHead: boolean;
  /** Whether it is an interim response (1xx), which another response follows. */
  readonly isInterim: boolean;
  /** The reason why the block is malformed, if it is. */
  readonly fault: string | undefined;
  readonly contentLength: number | undefined;
  /** What `ConnectionOptions.interpret` returned for the fields. */
  readonly meaning: Meaning;
}

const PSEUDO: { readonly [R in Role]: ReadonlySet<string> } = {
  server: new Set([":method", ":scheme", ":path", ":authority"]),
  client: new Set([":status"]),
};
/** Fields that every request must have. A response without `:status` counts as trailers. */
const REQUIRED = [":method", ":scheme", ":path"];

/** Fields that HTTP/2 forbids (RFC 9113, 8.2.2). */
const CONNECTION_SPECIFIC = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

const BAD_IN_NAME = /[^\x21-\x39\x3b-\x40\x5b-\x7e]/;
const BAD_VALUE = /[\0\r\n]|^[ \t]|[ \t]$/;

export function readBlock<Meaning>(
  { fields, isTooLarge }: HeaderList,
  role: Role,
  meaning: Meaning,
): Block<Meaning> {
  const isHead = fields[0]?.[0].startsWith(":") ?? false;
  let contentLength: number | undefined;
  let fault: string | undefined;
  for (const [name, value] of fields) {
    if (name !== "content-length") continue;
    if (!/^\d{1,15}$/.test(value) || (contentLength ?? Number(value)) !== Number(value)) {
      fault = `invalid content-length ${value.slice(0, 20)}`;
    } else {
      contentLength = Number(value);
    }
  }
  const isInterim =
    role === "client" &&
    isHead &&
    fields.some(([name, value]) => name === ":status" && value.startsWith("1"));
  return {
    fields,
    isTooLarge,
    isHead,
    isInterim,
    fault: fault ?? fieldFault(fields, role, isHead, isTooLarge),
    contentLength,
    meaning,
  };
}

/**
 * Why a block is malformed at this point of `stream`. For a head block, `contentLeft` is already
 * its own content-length.
 */
export function faultInStream(
  block: Block<unknown>,
  role: Role,
  { hasHead, contentLeft = 0 }: Stream<unknown>,
  isEnd: boolean,
): string | undefined {
  if (block.fault !== undefined) return block.fault;
  if (block.isHead === hasHead) {
    return hasHead ? "a second header block instead of trailers" : "trailers before the headers";
  }
  if (!isEnd) return hasHead ? "trailers without the end of the stream" : undefined;
  if (block.isInterim) return "an interim response at the end of the stream";
  // A client accepts a response that ends with its headers, as one to HEAD does.
  return contentLeft > 0 && (role === "server" || hasHead)
    ? "less content than content-length"
    : undefined;
}

function fieldFault(
  fields: readonly Field[],
  role: Role,
  isHead: boolean,
  isTooLarge: boolean,
): string | undefined {
  const seen = new Set<string>();
  let sawRegularField = false;
  for (const [name, value] of fields) {
    if (name.startsWith(":")) {
      if (sawRegularField || !PSEUDO[role].has(name) || seen.has(name)) {
        return `${name} is not allowed here`;
      }
      seen.add(name);
    } else {
      sawRegularField = true;
      if (name === "" || BAD_IN_NAME.test(name)) return "a field name with invalid characters";
      if (CONNECTION_SPECIFIC.has(name) || (name === "te" && value !== "trailers")) {
        return `${name} is not allowed in HTTP/2`;
      }
    }
    if (BAD_VALUE.test(value)) return `a value of ${name} with invalid characters`;
  }
  if (role === "client" || !isHead || isTooLarge) return undefined;
  const missing = REQUIRED.find((name) => !seen.has(name));
  if (missing !== undefined) return `${missing} is missing`;
  return fields.some(([name, value]) => name === ":path" && value === "")
    ? ":path is empty"
    : undefined;
}
