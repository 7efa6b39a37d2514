import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import * as fc from "fast-check";
import { describe, expect, onTestFinished, test } from "vitest";
import { classify } from "../../../../src/backends/stores/postgres/failures.ts";
import { resolveOptions, resolveSchema } from "../../../../src/backends/stores/postgres/options.ts";
import { resolveTarget } from "../../../../src/backends/stores/postgres/target.ts";
import { property } from "../../../support/property.ts";

const resolve = (url: string | undefined, env: Readonly<Record<string, string>> = {}) =>
  resolveTarget(url, { HOME: "/nowhere", PGUSER: "ann", ...env });

const invalid = (text: string) =>
  expect.objectContaining({ code: "TSO_INVALID_OPTION", message: expect.stringContaining(text) });

describe("a PostgreSQL URL", () => {
  test.each([
    ["postgres://db", {}, "db:5432", "ann", "ann"],
    ["postgresql://bob@a:1,b,[::1]:3/shop\n", {}, "a:1 b:5432 [::1]:3", "bob", "shop"],
    ["postgres://a,b/shop", { PGPORT: "6432" }, "a:6432 b:6432", "ann", "shop"],
    ["postgres://%2Frun%2Fpg:7/my%20shop", {}, "/run/pg:7", "ann", "my shop"],
    ["postgres://a/x?host=/run/pg&dbname=y&user=a+b", {}, "/run/pg:5432", "a+b", "y"],
    ["postgres://bob@server:pw@a/", { PGHOST: "b", PGDATABASE: "x" }, "a:5432", "bob@server", "x"],
    ["postgres://a/x?user=sa@project.iam", {}, "a:5432", "sa@project.iam", "x"],
    ["postgres:///shop", { PGHOST: "::1" }, "[::1]:5432", "ann", "shop"],
    [undefined, { PGHOST: "a,b", PGPORT: "1,2", PGDATABASE: "x" }, "a:1 b:2", "ann", "x"],
  ])("%j with %j names %s", (url, env, endpoints, user, database) => {
    const target = resolve(url, env);
    expect(target.hosts.map(({ endpoint }) => endpoint).join(" ")).toBe(endpoints);
    expect(target).toMatchObject({ user, database });
  });

  test.each([
    "keepalives=1&keepalives_idle=30&tcp_user_timeout=5000&client_encoding=utf8",
    "pgbouncer=true&connection_limit=1&pool_timeout=0&supa=base-pooler.x",
  ])("ignores %s", (query) => {
    expect(resolve(`postgres://db?${query}`)).toEqual(resolve("postgres://db"));
  });

  property(
    "carries any percent-encoded password",
    fc.property(fc.string({ unit: "grapheme", minLength: 1 }), (password) => {
      const encoded = encodeURIComponent(password);
      for (const url of [`postgres://u:${encoded}@db/x`, `postgres://db/x?password=${encoded}`]) {
        expect(resolve(url, { PGPASSWORD: "other" }).settings.password).toBe(password);
      }
    }),
  );

  test.each([
    "postgres://u:s3cret/x@db/shop",
    "postgres://u:12/s3cret@db/shop",
    "postgres://u:12?s3cret=x@db/shop",
    "postgres://u:s3cret%@db/shop",
    "postgres://u:s3cret%00@db/shop",
    "postgres://u:s3cret",
    "postgres://db/shop?password=x&s3cret=y",
    "mysql://u:s3cret@db/shop",
    "host=db password=s3cret",
  ])("%s is refused, and the error omits the password", (url) => {
    expect(() => resolve(url)).toThrow(invalid("PostgreSQL URL"));
    expect(() => resolve(url)).toThrow(
      expect.toSatisfy((error) => !inspect(error).includes("s3cret")),
    );
  });

  test.each([
    ["", {}, "nothing", [true, false]],
    ["sslmode=disable", { PGSSLMODE: "require" }, "nothing", [false]],
    ["sslmode=allow", {}, "nothing", [false, true]],
    ["sslmode=verify-full&ssl=true", {}, "full", [true]],
    ["uselibpqcompat=true", { PGSSLMODE: "no-verify" }, "nothing", [true]],
    ["sslmode=require", {}, "full", [true]],
    ["sslmode=require&uselibpqcompat=true", {}, "full", [true]],
    ["sslnegotiation=direct", {}, "full", [true]],
    ["ssl=true", {}, "full", [true]],
    ["", { PGSSLMODE: "require" }, "full", [true]],
    ["channel_binding=require", {}, "full", [true]],
    ["sslcert=c&sslkey=k", {}, "full", [true]],
    ["sslmode=no-verify&ssl=true", {}, "nothing", [true]],
    ["ssl=true&sslmode=no-verify&sslcert=c&sslkey=k", {}, "nothing", [true]],
    ["sslmode=require&sslrootcert=ca", {}, "ca", [true]],
    ["", { PGSSLROOTCERT: "ca" }, "ca", [true]],
    ["sslmode=disable&sslrootcert=", { PGSSLROOTCERT: "ca" }, "nothing", [false]],
    ["sslmode=verify-full", {}, "full", [true]],
    ["sslrootcert=system", {}, "full", [true]],
    ["host=/run/pg", {}, "nothing", [false]],
  ])("with %j and %j verifies %s", (query, env, verify, encryption) => {
    const target = resolve(`postgres://db?${query}`, env);
    expect(target).toMatchObject({ verify, hosts: [{ encryption }] });
  });

  test("uses the root certificate in the home directory", () => {
    const home = mkdtempSync(join(tmpdir(), "tsoracle-home-"));
    onTestFinished(() => rmSync(home, { recursive: true }));
    const ca = join(home, ".postgresql/root.crt");
    mkdirSync(join(home, ".postgresql"));
    writeFileSync(ca, "");
    const target = resolve("postgres://db?sslmode=require", { HOME: home });
    expect(target).toMatchObject({ verify: "ca", files: { ca } });
  });

  test.each([
    [undefined, {}, "PGHOST"],
    ["", { PGHOST: "db" }, "postgres://USER@HOST"],
    ["postgres://db:65536", {}, "65535"],
    ["postgres://a,b,c", { PGPORT: "1,2" }, "3 hosts but 2 ports"],
    ["postgres://db?sslmod=require", {}, "sslmod: correct its name"],
    ["postgres://db?typo=1&password=x", {}, "typo"],
    ["postgres://db?schema=public", {}, "--postgres-schema"],
    ["postgres://db?sslaccept=strict", {}, "sslmode=verify-full"],
    ["postgres://db?uselibpqcompat=false", {}, "sslmode=verify-full"],
    [
      "postgres://db?ssl_min_protocol_version=TLSv1.3",
      { PGSSLMAXPROTOCOLVERSION: "TLSv1.2" },
      "exceeds",
    ],
    ["postgres://db?connect_timeout=5s", {}, "connect_timeout"],
    ["postgres://db?target_session_attrs=standby", {}, '"standby"'],
    ["postgres://db", { PGSSLMODE: "verify" }, "PGSSLMODE"],
    ["postgres://db", { PGSERVICE: "shop" }, "PGSERVICE"],
    ["postgres://db?sslmode=verify-ca", {}, "sslrootcert"],
    ["postgres://db?sslcrl=list", {}, "sslrootcert"],
    ["postgres://db?sslcert=c", {}, "sslkey"],
    ["postgres://db?sslmode=disable&sslrootcert=ca", {}, "needs TLS"],
    ["postgres://db?sslmode=require&sslrootcert=system", {}, "verify-full"],
    ["postgres://%2Frun?sslmode=require", {}, "sslmode=disable"],
  ])("%j with %j is refused", (url, env, reason) => {
    expect(() => resolve(url, env)).toThrow(invalid(reason));
  });
});

describe("the options of the PostgreSQL store", () => {
  test("have safe defaults", () => {
    expect(resolveOptions({ advertise: "a:1" })).toMatchObject({
      schema: "tsoracle",
      leaseSeconds: 3,
      losslessFailover: false,
      allowUnsafeSettings: false,
      create: false,
    });
  });

  test.each(["", "a\0", "é".repeat(32), "pg_temp"])("refuse the schema %j", (name) => {
    expect(() => resolveSchema(name)).toThrow(invalid(JSON.stringify(name)));
  });

  test.each([
    ["leaseSeconds", 0],
    ["leaseSeconds", 61],
    ["losslessFailover", "false"],
    ["allowUnsafeSettings", "false"],
    ["create", "false"],
  ])("refuse %s: %j", (name, value) => {
    expect(() => resolveOptions({ advertise: "a:1", [name]: value })).toThrow(invalid(name));
  });
});

test.each([
  ["55P03", "lock timeout", "refused", true],
  ["40001", "could not serialize access", "refused", true],
  ["42501", "permission denied", "refused", false],
  ["40003", "statement completion unknown", "lost", true],
  ["53100", "could not write to file", "lost", true],
  ["57P01", "terminating connection", "lost", true],
  ["08P01", "server conn crashed?", "lost", true],
  ["08P01", "no more connections allowed", "lost", true],
  ["08P01", "password authentication failed", "lost", false],
  ["XX000", "internal error", "lost", false],
])("a statement that fails with %s (%s) is %s", (code, message, fate, isTransient) => {
  const error = Object.assign(new Error(message), { code, severity: "FEHLER" });
  expect(classify("db:5432", error, true)).toMatchObject({ code, fate, isTransient });
});

test.each([
  [{ syscall: "connect", code: "ECONNREFUSED" }, true],
  [{ syscall: "connect", code: "ENOENT" }, true],
  [{ syscall: "connect", code: "ETIMEDOUT" }, false],
  [{ syscall: "open", code: "ENOENT" }, false],
  [{ severity: "FATAL", code: "08P01", message: "connect ECONNREFUSED" }, false],
])("the error %j shows that the host has stopped: %s", (fields, isStopped) => {
  const error = Object.assign(new Error("any wording"), fields);
  expect(classify("db:5432", error, false).isStopped).toBe(isStopped);
});
