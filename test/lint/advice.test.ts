/** A message that an application's node can emit must not advise only a server's flag. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";

const lines = readdirSync("src", { recursive: true, encoding: "utf8" })
  .filter((file) => /^(app|assembly|paxos|server(?!\/http))\b.*\.ts$/.test(file))
  .filter((file) => !/page|offline|debugger|old-space/.test(file))
  .flatMap((file) => readFileSync(`src/${file}`, "utf8").split("\n"))
  .filter((line) => !/^\s*(\/?\*|\/\/)/.test(line));

const ACCEPTABLE = [
  /nameOption\("[-a-z]+"\)/g,
  /[\w.]+ \(--[-a-z]+\)|--[-a-z]+ \([a-z]+[A-Z]\w+\)/g, // An option together with its flag.
  /.*\(in an application, .*/g,
  /--max-old-space-size|--etcd-\w+|--endpoints|tsoracle recover --data-dir/g,
  /.*tsoracle init.*--cluster.*/g, // Applications use that command too.
  /.*\(peerTls in an application\).*|Remove --peer-tls-optional/g, // Only a server has the latter.
  /`--join \$|`--peer-listen \$.*|`serve paxos \$.*/g, // AddLearner answers an application separately.
];

test("a server's flag comes with the option of an application", () => {
  const strip = (line: string) => ACCEPTABLE.reduce((rest, each) => rest.replace(each, ""), line);
  const advice = /["`].*(?<![-\w])--[a-z]{2}|tsoracle (serve|init(?! --cluster))\b/;
  expect(lines.filter((line) => advice.test(strip(line)))).toEqual([]);
});
