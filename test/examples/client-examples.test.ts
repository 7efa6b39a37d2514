/** Runs the examples to which the client's reference links. */
import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

test("client-calls: a refused call takes no number", async () => {
  expect((await exampleOutput("client-calls")).split("\n")).toEqual([
    "true",
    expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]{12}Z$/),
    expect.stringMatching(/^00\d{18}$/),
    expect.stringMatching(/^\{"timestamp":"\d{18}"\}$/),
    "{ key: 'trial/tickets', first: 1n, next: 3n }",
    "trial/seats continues at 3",
    "trial/tickets continues at 3",
    "order-17",
    "TSO_INVALID_ARGUMENT not-applied",
    "ticket 3",
    "",
  ]);
});

test("client-metrics: @prometheus-io/client counts the timestamps", async () => {
  expect((await exampleOutput("client-metrics")).split("\n")).toEqual([
    "# HELP tsoracle_client_timestamps_total tsoracle_client_timestamps_total",
    "# TYPE tsoracle_client_timestamps_total counter",
    "tsoracle_client_timestamps_total 5",
    "",
  ]);
});
