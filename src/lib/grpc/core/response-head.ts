/** The headers or trailers of a response. */
import type { HeaderList } from "../../http2/hpack/decoder.ts";
import { type Decompress, decompressorOf } from "./compression.ts";
import type { Field } from "./service.ts";
import { decodeDetails } from "./status.ts";

export interface ResponseHead {
  readonly fields: readonly Field[];
  /** The HTTP status. `undefined` in trailers. */
  readonly httpStatus: string | undefined;
  /** Whether the content type is that of gRPC. */
  readonly isGrpc: boolean;
  /** The gRPC status. `undefined` except at the end of a response. */
  readonly code: number | undefined;
  readonly details: string;
  readonly encoding: string;
  readonly decompress: Decompress | undefined;
}

export function readResponseHead({ fields }: HeaderList): ResponseHead {
  const get = (name: string): string | undefined => fields.find((field) => field[0] === name)?.[1];
  const code = get("grpc-status");
  const encoding = get("grpc-encoding") ?? "identity";
  return {
    fields,
    httpStatus: get(":status"),
    isGrpc: /^application\/grpc(?:[+;]|$)/i.test(get("content-type") ?? ""),
    code: code !== undefined && /^\d{1,4}$/.test(code) ? Number(code) : undefined,
    details: decodeDetails(get("grpc-message") ?? ""),
    encoding,
    decompress: decompressorOf(encoding),
  };
}
