/**
 * The headers of a request: which method it calls, how messages are encoded, or why it is refused.
 */
import type { HeaderList } from "../../http2/hpack/decoder.ts";
import { ACCEPTED_ENCODINGS, type Decompress, decompressorOf } from "./compression.ts";
import { needsFiller } from "./filler.ts";
import {
  ANONYMOUS_CALLER,
  type Caller,
  type Field,
  FORWARDED_USER_HEADER,
  type Method,
} from "./service.ts";
import { Status } from "./status.ts";

/**
 * The response to a request that reaches no method. `httpStatus` is 200 if the request is valid
 * gRPC.
 */
export interface RequestRefusal {
  readonly httpStatus: number;
  readonly code: Status;
  readonly details: string;
  readonly trailers?: readonly Field[] | undefined;
}

export interface RequestHead {
  readonly fields: readonly Field[];
  readonly caller: Caller;
  readonly method: Method | undefined;
  readonly refusal: RequestRefusal | undefined;
  readonly encoding: string;
  readonly decompress: Decompress | undefined;
  /** See `needsFiller` in filler.ts. */
  readonly needsFiller: boolean;
}

/** For trailers of a request, which gRPC does not use. */
const TRAILERS: RequestHead = {
  fields: [],
  caller: ANONYMOUS_CALLER,
  method: undefined,
  refusal: undefined,
  encoding: "identity",
  decompress: undefined,
  needsFiller: false,
};

/** @param previous The caller of the previous request on this connection. */
export function readRequestHead(
  { fields, isTooLarge }: HeaderList,
  methods: ReadonlyMap<string, Method>,
  previous: Caller,
): RequestHead {
  if (fields[0]?.[0].startsWith(":") !== true) return TRAILERS;
  const get = (name: string): string | undefined => fields.find((field) => field[0] === name)?.[1];
  const path = get(":path") ?? "";
  const method = methods.get(path);
  const encoding = get("grpc-encoding") ?? "identity";
  const decompress = decompressorOf(encoding);
  const refusal = isTooLarge
    ? {
        httpStatus: 431,
        code: Status.RESOURCE_EXHAUSTED,
        details: "headers of more than 64 KiB or 128 fields",
      }
    : refusalOf(get, path, method);
  return {
    fields,
    caller: readCaller(fields, previous),
    method,
    refusal,
    encoding,
    decompress,
    needsFiller: needsFiller(get("user-agent") ?? ""),
  };
}

function readCaller(fields: readonly Field[], previous: Caller): Caller {
  const authorization = joinValues(fields, "authorization");
  const forwardedUser = joinValues(fields, FORWARDED_USER_HEADER);
  return authorization === previous.authorization && forwardedUser === previous.forwardedUser
    ? previous
    : { ...previous, authorization, forwardedUser };
}

/** Joins repeated credentials, which makes them invalid. A proxy may have checked only one. */
function joinValues(fields: readonly Field[], name: string): string | undefined {
  let joined: string | undefined;
  for (const field of fields) {
    if (field[0] === name) joined = joined === undefined ? field[1] : `${joined}, ${field[1]}`;
  }
  return joined;
}

function refusalOf(
  get: (name: string) => string | undefined,
  path: string,
  method: Method | undefined,
): RequestRefusal | undefined {
  const httpMethod = get(":method");
  if (httpMethod !== "POST") {
    return {
      httpStatus: 405,
      code: Status.INTERNAL,
      details: `method ${httpMethod?.slice(0, 20)}: gRPC needs POST`,
    };
  }
  const type = get("content-type") ?? "";
  if (!/^application\/grpc(?:[+;]|$)/i.test(type)) {
    return {
      httpStatus: 415,
      code: Status.INTERNAL,
      details: `content-type "${type.slice(0, 80)}": gRPC needs application/grpc`,
    };
  }
  const timeout = get("grpc-timeout");
  if (timeout !== undefined && !/^\d{1,8}[HMSmun]$/.test(timeout)) {
    return {
      httpStatus: 400,
      code: Status.INTERNAL,
      details: `grpc-timeout "${timeout.slice(0, 20)}" must have 1 to 8 digits and one of H M S m u n`,
    };
  }
  if (method === undefined) {
    return {
      httpStatus: 200,
      code: Status.UNIMPLEMENTED,
      details: `The server does not implement the method ${path.slice(0, 200)}`,
    };
  }
  if (timeout !== undefined && /^0+\D$/.test(timeout)) {
    return {
      httpStatus: 200,
      code: Status.DEADLINE_EXCEEDED,
      details: "the deadline had passed before the request arrived",
    };
  }
  return undefined;
}

/** Lists the supported encodings for a client that used an unsupported one. */
export const ACCEPT_ENCODING: Field = ["grpc-accept-encoding", ACCEPTED_ENCODINGS];
