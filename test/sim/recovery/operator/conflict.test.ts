import { expect, onTestFinished, test } from "vitest";
import { moveAndStart, ROUTINE, retire, step } from "./procedures.ts";
import { Trial } from "./trial.ts";

test("a rehearsal's joiner reports the conflict for as long as production dials it", async () => {
  const steps = [
    step("import", [4]),
    ...moveAndStart(4, { form: "alone" }),
    step("start", [5]),
    ...retire(5),
    step("start", [5], { join: [4] }),
  ];
  const trial = new Trial({ ...ROUTINE, name: "conflict", steps });
  const { machines } = trial;
  onTestFinished(() => machines.end());
  expect(await trial.run()).toBe("ok");
  const listProblems = (id: number) => machines.logOf(id)?.status().problems;
  const reported = listProblems(5);
  expect(reported).toEqual([expect.stringContaining("can grant the same numbers")]);
  expect(listProblems(4)).toEqual([]);

  await machines.pass(35_000);
  expect(listProblems(5)).toEqual(reported);

  for (const id of [1, 2, 3]) machines.stop(id);
  await machines.pass(35_000);
  expect(listProblems(5)).toEqual([]);
});
