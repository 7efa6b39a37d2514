/** Errors of the HTTP API, as problem details (RFC 9457). */
import { STATUS_CODES } from "node:http";
import { ERROR_OUTCOMES, type ErrorCode } from "../../lib/base/errors.ts";

export const PROBLEM_TYPE = "application/problem+json";

/** The usual HTTP status for each code that the API can report. */
export const STATUSES: Readonly<Partial<Record<ErrorCode, number>>> = {
  TSO_INVALID_ARGUMENT: 400,
  TSO_UNAUTHENTICATED: 401,
  TSO_DENIED: 403,
  TSO_FENCED: 409,
  TSO_LEASE_HELD: 409,
  TSO_LIMIT_REACHED: 409,
  TSO_CLAIM_FORGOTTEN: 410,
  TSO_LEASE_LOST: 410,
  TSO_CLAIM_DIFFERS: 422,
  TSO_SERVER_ERROR: 500,
  TSO_DEADLINE: 503,
  TSO_NO_LEADER: 503,
  TSO_OUTCOME_UNKNOWN: 503,
  TSO_OVERLOADED: 503,
};

/** The further codes that only the routes of an application report. */
export const APPLICATION_STATUSES: typeof STATUSES = {
  TSO_COMMAND_REFUSED: 422,
  TSO_COMMAND_FAILED: 500,
  TSO_CLOSED: 503,
  TSO_NOT_ACTIVE: 503,
};

const HEADERS: Readonly<Record<number, Readonly<Record<string, string>>>> = {
  401: { "www-authenticate": "Bearer" },
  503: { "retry-after": "1" },
};

export class Problem extends Error {
  readonly code: ErrorCode;
  readonly status: number;
  readonly headers: Readonly<Record<string, string>> | undefined;

  constructor(
    code: ErrorCode,
    detail: string,
    status: number = STATUSES[code] ?? 500,
    headers: Readonly<Record<string, string>> | undefined = HEADERS[status],
  ) {
    super(detail);
    this.code = code;
    this.status = status;
    this.headers = headers;
  }

  toJSON(): object {
    const { status, code, message } = this;
    // Some JSON parsers reject lone surrogates, which a quoted value may contain.
    const detail = message.toWellFormed();
    return { title: STATUS_CODES[status], status, detail, code, outcome: ERROR_OUTCOMES[code] };
  }
}

export function invalid(detail: string, status?: number): Problem {
  return new Problem("TSO_INVALID_ARGUMENT", detail, status);
}

/** Formats a value from a request for an error message. */
export function quote(value: unknown): string {
  // JSON.stringify would overflow the stack on a deeply nested value.
  if (typeof value === "object" && value !== null) {
    return Array.isArray(value) ? "an array" : "an object";
  }
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    return "a number beyond 2^53-1, which JSON parsers round";
  }
  const text = JSON.stringify(value);
  return text.length > 80 ? `${text.slice(0, 80)}...` : text;
}
