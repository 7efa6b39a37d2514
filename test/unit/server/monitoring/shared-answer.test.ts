import { afterEach, expect, test, vi } from "vitest";
import { SharedAnswer, textAnswer } from "../../../../src/server/monitoring/http.ts";
import { settle } from "../../../support/oracle/serving.ts";

afterEach(() => void vi.useRealTimers());

test("an answer that is never ready ends after 20 s, and the next request makes another", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  const fine = textAnswer(200, "fine");
  let made = 0;
  const shared = new SharedAnswer(() => (++made === 1 ? new Promise(() => undefined) : fine));
  const answers: number[] = [];
  for (let i = 0; i < 2; i++) {
    void Promise.resolve(shared.get()).then(({ status }) => answers.push(status));
  }
  await settle();
  vi.advanceTimersByTime(19_999);
  await settle();
  expect(answers).toEqual([]);
  vi.advanceTimersByTime(1);
  await settle();
  expect(answers).toEqual([503, 503]);
  expect(await shared.get()).toBe(fine);
  expect(made).toBe(2);
  expect(vi.getTimerCount()).toBe(0);
});
