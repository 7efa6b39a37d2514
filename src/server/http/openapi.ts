/** Generates the OpenAPI 3.1 document from the table of routes. */
import { VERSION } from "../../lib/base/version.ts";
import { CLAIM_BYTES_MAX } from "../../oracle/rules/limits.ts";
import { type Fields, limitedName, u64 } from "./fields.ts";
import { APPLICATION_STATUSES, PROBLEM_TYPE, STATUSES } from "./problem.ts";

export interface Operation {
  readonly id: string;
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly summary: string;
  /** Rules that a schema cannot express. */
  readonly description?: string;
  readonly body: Fields;
  /** `undefined` if the answer is 204, without a body. */
  readonly answer: Fields | undefined;
  /**
   * The prefix of the names of its schemas, for operations that share them. A generator would
   * otherwise name a shared type after any one of those operations.
   */
  readonly typeName?: string;
}

const PATH_PARAMETERS = {
  key: limitedName("The key of the sequence. Slashes need not be encoded.", "maxKeyBytes"),
  id: u64("The ID of the lease."),
};

const CLAIM_HEADER = {
  name: "Idempotency-Key",
  in: "header",
  description: `The claim, such as an order ID: 1 to ${CLAIM_BYTES_MAX} ASCII characters, bare or in double quotes.`,
  // In double quotes, every character may be escaped.
  schema: { type: "string", minLength: 1, maxLength: 2 * CLAIM_BYTES_MAX + 2 },
};

/** Without this, generated clients reject a response to which a later release has added a field. */
const EXTENSIBLE = { additionalProperties: true };

const CODES = Object.keys({ ...STATUSES, ...APPLICATION_STATUSES });

const PROBLEM = {
  ...EXTENSIBLE,
  type: "object",
  required: ["title", "status", "detail", "code", "outcome"],
  properties: {
    title: { type: "string" },
    status: { type: "integer" },
    detail: { type: "string", description: "For humans. It may change in any release." },
    code: { type: "string", description: `Currently one of ${CODES.join(", ")}.` },
    outcome: {
      type: "string",
      enum: ["not-applied", "unknown"],
      description:
        "Whether this request may have taken effect. If it is unknown, send it again, unless it calls a command without a claim.",
    },
    refusal: {
      ...EXTENSIBLE,
      type: "object",
      description: "What a command or a query passed to refuse.",
      properties: { code: { type: "string" }, data: {} },
    },
  },
};

export function describeApi(operations: readonly Operation[]) {
  const schemas: Record<string, object> = { Problem: PROBLEM };
  const paths = operations.map((each) => [
    each.path,
    { [each.method.toLowerCase()]: describeOperation(each, schemas) },
  ]);
  return {
    openapi: "3.1.0",
    info: {
      title: "tsoracle",
      version: VERSION,
      description:
        "Timestamps, gapless sequences and leases. 64-bit values are decimal strings. A server may require a bearer token or a TLS client certificate.",
    },
    security: [{}, { token: [] }],
    paths: Object.fromEntries(paths),
    components: {
      schemas,
      // OpenAPI Generator reports the type mutualTLS as an error.
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
    },
  };
}

/** Adds the operation's named schemas to `schemas`. */
function describeOperation(operation: Operation, schemas: Record<string, object>): object {
  const { id, path, summary, description, body, answer, typeName } = operation;
  const inPath = Object.entries(PATH_PARAMETERS)
    .filter(([name]) => path.includes(`{${name}}`))
    .map(([name, { schema }]) => ({ name, in: "path", required: true, schema }));
  const request = { ...describeObject(body), additionalProperties: false };
  const json = (kind: "Request" | "Response", schema: object) => {
    if (typeName === undefined) return { "application/json": { schema } };
    schemas[typeName + kind] = schema;
    return { "application/json": { schema: { $ref: `#/components/schemas/${typeName}${kind}` } } };
  };
  return {
    operationId: id,
    summary,
    description,
    parameters: "claim" in body ? [...inPath, CLAIM_HEADER] : inPath,
    ...(Object.keys(body).length > 0 && {
      requestBody: { required: request.required.length > 0, content: json("Request", request) },
    }),
    responses: {
      ...(answer === undefined
        ? { 204: { description: "Success." } }
        : {
            200: {
              description: "Success.",
              content: json("Response", { ...describeObject(answer), ...EXTENSIBLE }),
            },
          }),
      default: {
        description: "An error. After status 503, send the same request again.",
        content: { [PROBLEM_TYPE]: { schema: { $ref: "#/components/schemas/Problem" } } },
      },
    },
  };
}

function describeObject(fields: Fields) {
  const entries = Object.entries(fields);
  return {
    type: "object",
    required: entries.filter(([, { accepts }]) => !accepts(undefined)).map(([name]) => name),
    properties: Object.fromEntries(entries.map(([name, { schema }]) => [name, schema])),
  };
}
