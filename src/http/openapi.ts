/** Generates the OpenAPI 3.1 document from the table of routes. */
import { VERSION } from "../base/version.ts";
import { decimal, type Fields, text } from "./fields.ts";
import { PROBLEM_TYPE, STATUSES } from "./problem.ts";

export interface Operation {
  readonly id: string;
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  readonly summary: string;
  readonly body: Fields;
  /** `undefined` if the answer is 204, without a body. */
  readonly answer: Fields | undefined;
}

const PATH_PARAMETERS = {
  key: text("The key of the sequence, as percent-encoded UTF-8. Slashes need not be encoded."),
  id: decimal("The ID of the lease."),
};

const CLAIM_HEADER = {
  name: "Idempotency-Key",
  in: "header",
  description:
    "The claim, such as an order ID: 1 to 256 ASCII characters, bare or in double quotes. Required unless the body has `claim`. Every request with the same key, count and claim returns the same numbers.",
  schema: { type: "string" },
};

const PROBLEM = {
  type: "object",
  required: ["title", "status", "detail", "code", "outcome"],
  properties: {
    title: { type: "string" },
    status: { type: "integer" },
    detail: { type: "string", description: "For humans. It may change in any release." },
    code: { type: "string", description: `Currently one of ${Object.keys(STATUSES).join(", ")}.` },
    outcome: {
      type: "string",
      enum: ["not-applied", "unknown"],
      description: "Whether this request may have taken effect. If it is unknown, send it again.",
    },
  },
};

export function describeApi(operations: readonly Operation[]) {
  const paths = operations.map((each) => [
    each.path,
    { [each.method.toLowerCase()]: describeOperation(each) },
  ]);
  return {
    openapi: "3.1.0",
    info: {
      title: "tsoracle",
      version: VERSION,
      description: "Timestamps, gapless sequences and leases. 64-bit values are decimal strings.",
    },
    security: [{}, { token: [] }, { certificate: [] }],
    paths: Object.fromEntries(paths),
    components: {
      schemas: { Problem: PROBLEM },
      securitySchemes: {
        token: { type: "http", scheme: "bearer" },
        certificate: { type: "mutualTLS" },
      },
    },
  };
}

function describeOperation({ id, path, summary, body, answer }: Operation): object {
  const inPath = Object.entries(PATH_PARAMETERS)
    .filter(([name]) => path.includes(`{${name}}`))
    .map(([name, { schema }]) => ({ name, in: "path", required: true, schema }));
  const request = { ...describeObject(body), additionalProperties: false };
  const json = (schema: object) => ({ "application/json": { schema } });
  return {
    operationId: id,
    summary,
    parameters: "claim" in body ? [...inPath, CLAIM_HEADER] : inPath,
    ...(Object.keys(body).length > 0 && {
      requestBody: { required: request.required.length > 0, content: json(request) },
    }),
    responses: {
      ...(answer === undefined
        ? { 204: { description: "Success." } }
        : { 200: { description: "Success.", content: json(describeObject(answer)) } }),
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
