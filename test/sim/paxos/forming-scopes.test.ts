/**
 * All runs of three nodes that form a cluster, within bounds (rule I7). The expected numbers of
 * states reveal a scope that no longer covers what it should. They change with every change of the
 * forming messages or steps.
 */
import { expect, test } from "vitest";
import { exploreForming, type FormingScope } from "./forming-explorer.ts";

const LONG = 120_000; // some seconds each on an idle machine

test.each<readonly [string, FormingScope, { readonly states: number; readonly formed: number }]>([
  ["to which nothing happens form", { ticks: 1 }, { states: 33_857, formed: 10_731 }],
  [
    "of which one may be removed before it has formed, form, or that one exits",
    { ticks: 1, removal: true, losesHellos: true },
    { states: 153_165, formed: 89_425 },
  ],
  [
    "of which one process dies, before or after its write, form",
    { ticks: 1, accident: { at: [1, 2, 3], how: ["lost", "kept"] }, losesHellos: true },
    { states: 201_329, formed: 61_527 },
  ],
  [
    "of which one disk is wiped form without it, or say why not",
    { ticks: 1, accident: { at: [2], how: ["wipe"] }, losesHellos: true },
    { states: 316_651, formed: 21_462 },
  ],
])(
  "in every order of ticks, deliveries and writes, three nodes %s",
  { timeout: LONG },
  (_, scope, counts) => {
    expect(exploreForming(scope)).toMatchObject(counts);
  },
);
