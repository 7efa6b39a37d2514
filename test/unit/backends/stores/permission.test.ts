/** The option `create` of the stores. */
import { expect, test } from "vitest";
import { resolveOptions } from "../../../../src/backends/stores/etcd/options.ts";
import { CreatePermission } from "../../../../src/backends/stores/shared/permission.ts";
import { NoData } from "../../../../src/lib/base/first-start.ts";

const PLACE = { location: "the store", suspects: "its name", command: "tsoracle init" };
const hasNoItems = async (): Promise<boolean> => false;

test("a state that comes into use does not stop the server, but ends its permission", async () => {
  const permission = new CreatePermission(true, PLACE);
  await permission.checkEmpty(hasNoItems);
  permission.checkState({ isUsed: true });
  await expect(permission.checkEmpty(hasNoItems)).rejects.toBeInstanceOf(NoData);
});

test("a refused permission stays refused", () => {
  const permission = new CreatePermission(true, PLACE);
  for (const _ of [1, 2]) {
    expect(() => permission.checkState({ isUsed: true })).toThrow("the store already has data");
  }
});

test("sequences without a head refuse the permission", async () => {
  const checked = new CreatePermission(true, PLACE).checkEmpty(async () => true);
  await expect(checked).rejects.toThrow("the store already has data");
});

test("etcdStore does not take the string false for true", () => {
  const options = { endpoints: ["a:1"], advertise: "a:2", ...JSON.parse('{ "create": "false" }') };
  expect(() => resolveOptions(options)).toThrow("must be true or false");
});
