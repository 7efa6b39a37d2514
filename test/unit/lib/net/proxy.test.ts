import { inspect } from "node:util";
import { describe, expect, test } from "vitest";
import { proxyFor } from "../../../../src/lib/net/proxy.ts";

const SET = { https_proxy: "http://proxy.example:3128" };

function goesDirect(host: string, env: Readonly<Record<string, string>>): boolean {
  return proxyFor({ host, port: 50_551 }, env) === undefined;
}

describe("the precedence of proxy variables", () => {
  const proxy = (name: string): string => `http://${name.toLowerCase().replaceAll("_", "-")}:1`;

  test.each<[names: readonly string[], expected: string | undefined]>([
    [[], undefined],
    [["grpc_proxy", "https_proxy", "http_proxy"], "grpc-proxy"],
    [["https_proxy", "http_proxy"], "https-proxy"],
    [["http_proxy"], "http-proxy"],
    [["GRPC_PROXY"], "grpc-proxy"],
    [["HTTPS_PROXY", "http_proxy"], "https-proxy"],
    [["HTTP_PROXY"], undefined],
    [["all_proxy"], undefined],
  ])("of %j", (names, expected) => {
    const env = Object.fromEntries(names.map((name) => [name, proxy(name)]));
    expect(proxyFor({ host: "oracle.example", port: 1 }, env)?.host).toBe(expected);
  });

  test("a lower-case variable overrides the upper-case one, and an empty one is ignored", () => {
    expect(
      proxyFor(
        { host: "a.example", port: 1 },
        { grpc_proxy: "", https_proxy: "http://lower", HTTPS_PROXY: "http://upper" },
      )?.host,
    ).toBe("lower");
  });
});

describe("a proxy's URL", () => {
  test.each<[value: string, host: string, port: number, credentials: string | undefined]>([
    ["http://proxy.example:3128", "proxy.example", 3128, undefined],
    ["http://proxy.example:3128/", "proxy.example", 3128, undefined],
    ["http://proxy.example", "proxy.example", 80, undefined],
    ["HTTP://10.0.0.1:8080", "10.0.0.1", 8080, undefined],
    ["http://[fd00::1]:3128", "fd00::1", 3128, undefined],
    ["proxy.example:3128", "proxy.example", 3128, undefined],
    ["10.0.0.1:3128", "10.0.0.1", 3128, undefined],
    ["http://ann:secret@proxy.example:3128", "proxy.example", 3128, "ann:secret"],
    ["ann:secret@proxy.example:3128", "proxy.example", 3128, "ann:secret"],
    ["http://ann:a%40b%2Fc%3Ad@proxy.example", "proxy.example", 80, "ann:a@b/c:d"],
    ["http://ann:100%@proxy.example", "proxy.example", 80, "ann:100%"],
    ["http://ann:gr%C3%BCn@proxy.example", "proxy.example", 80, "ann:grün"],
    ["http://ann@proxy.example", "proxy.example", 80, "ann:"],
  ])("%s", (value, host, port, credentials) => {
    const authorization =
      credentials === undefined
        ? undefined
        : `Basic ${Buffer.from(credentials).toString("base64")}`;
    expect(proxyFor({ host: "oracle.example", port: 1 }, { http_proxy: value })).toEqual({
      host,
      port,
      authorization,
    });
  });

  test.each([
    ["socks5://ann:s3cret@proxy.example:1080", /grpc_proxy has a socks5:\/\//],
    ["https://ann:s3cret@proxy.example", /grpc_proxy has a https:\/\//],
    ["http://ann:s3cret@", /grpc_proxy is not a valid URL/],
    ["http://ann:s3cret@proxy.example:99999", /grpc_proxy is not a valid URL/],
    ["http://ann:sec#s3cret@proxy.example:3128", /grpc_proxy is not a valid URL/],
    ["http://ann:123#s3cret@proxy.example:3128", /grpc_proxy has a \/ \? or #/],
    ["http://ann:123/s3cret@proxy.example:3128", /grpc_proxy has a \/ \? or #/],
  ])("%s is refused without revealing its password", (value, message) => {
    const read = () => proxyFor({ host: "oracle.example", port: 1 }, { grpc_proxy: value });
    expect(read).toThrow(message);
    try {
      read();
    } catch (error) {
      expect(error).toMatchObject({ code: "TSO_INVALID_OPTION" });
      expect(inspect(error), "with its causes").not.toContain("s3cret");
    }
  });

  test("an unusable setting does not affect connections that need no proxy", () => {
    expect(goesDirect("127.0.0.1", { grpc_proxy: "nonsense://" })).toBe(true);
    expect(goesDirect("oracle.example", { grpc_proxy: "nonsense://", no_proxy: "*" })).toBe(true);
  });
});

describe("connections to this machine go direct", () => {
  test.each([
    "localhost",
    "LOCALHOST.",
    "oracle.localhost",
    "127.0.0.1",
    "127.255.3.4",
    "127.1",
    "::1",
    "[::1]",
    "0:0:0:0:0:0:0:1",
    "[0000::0001]",
    "::ffff:127.0.0.1",
    "0.0.0.0",
    "::",
  ])("%s", (host) => expect(goesDirect(host, SET)).toBe(true));

  test.each([
    "notlocalhost",
    "localhost.example",
    "128.0.0.1",
    "::2",
    "127.0.0.1.example",
    "fd00::1",
  ])("%s does not", (host) => expect(goesDirect(host, SET)).toBe(false));
});

describe("no_proxy, as curl reads it", () => {
  test.each<[list: string, host: string, direct: boolean]>([
    ["example.com", "example.com", true],
    ["example.com", "a.example.com", true],
    ["example.com", "notexample.com", false],
    ["example.com", "example.com.org", false],
    [".example.com", "example.com", true],
    [".example.com", "a.b.example.com", true],
    ["EXAMPLE.com.", "a.Example.COM", true],
    ["example.com", "example.com.", true],
    ["a.example, b.example", "b.example", true],
    ["a.example b.example\tc.example", "c.example", true],
    [",, a.example ,,", "a.example", true],
    [",, a.example ,,", "b.example", false],
    [".", "a.example", false],
    ["*", "a.example", true],
    ["*", "10.0.0.1", true],
    ["a.example,*", "b.example", false],
    ["*.example", "a.example", false],
    ["a.example:50551", "a.example", false],
    ["10.0.0.1", "10.0.0.1", true],
    ["10.0.0.1", "10.0.0.10", false],
    ["0.0.1", "10.0.0.1", false],
    [".0.0.1", "10.0.0.1", false],
    ["10.0.0.0/8", "10.255.0.1", true],
    ["10.0.0.0/8", "11.0.0.1", false],
    ["10.0.0.0/31", "10.0.0.1", true],
    ["10.0.0.0/33", "10.0.0.0", false],
    ["10.0.0.0/a8", "10.0.0.1", false],
    ["10.0.0.0/8a", "10.0.0.1", false],
    ["0.0.0.0/0", "10.0.0.1", false],
    ["10.0.0.0/8", "10.example", false],
    ["fd00::1", "fd00::1", true],
    ["fd00::1", "[fd00:0:0::1]", true],
    ["fd00:0::1", "fd00::1", true],
    ["[fd00::1]", "fd00::1", false],
    ["fd00::/8", "fdff::1", true],
    ["fd00::/8", "fe00::1", false],
    ["fd00::/129", "fd00::", false],
    ["fd00::/8", "10.0.0.1", false],
  ])("%j, to %s: direct is %s", (list, host, direct) =>
    expect(goesDirect(host, { ...SET, no_proxy: list })).toBe(direct),
  );

  test.each<[env: Readonly<Record<string, string>>, direct: boolean]>([
    [{ NO_PROXY: "a.example" }, true],
    [{ no_proxy: "b.example", NO_PROXY: "a.example" }, false],
    [{ no_proxy: "", NO_PROXY: "a.example" }, true],
    [{ no_grpc_proxy: "a.example", no_proxy: "b.example" }, true],
    [{ no_grpc_proxy: "b.example", no_proxy: "a.example" }, false],
  ])("the first list that is set counts: %j", (env, direct) =>
    expect(goesDirect("a.example", { ...SET, ...env })).toBe(direct),
  );
});
