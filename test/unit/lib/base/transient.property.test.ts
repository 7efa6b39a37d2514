import * as fc from "fast-check";
import { expect } from "vitest";
import { TransientMap, TransientSet } from "../../../../src/lib/base/collections/transient.ts";
import { property } from "../../../support/property.ts";

/** Few keys, so that the collections often become empty. */
const step = fc.record({
  type: fc.constantFrom("add", "add", "delete", "delete", "delete", "clear"),
  key: fc.nat(2),
});

property(
  "transient collections behave like a Map and a Set, however often they become empty",
  fc.property(fc.array(step, { maxLength: 100, size: "max" }), (steps) => {
    const map = new TransientMap<number, number>();
    const set = new TransientSet<number>();
    const model = new Map<number, number>();
    for (const [index, { type, key }] of steps.entries()) {
      if (type === "add") {
        map.set(key, index);
        set.add(key);
        model.set(key, index);
      } else if (type === "delete") {
        const wasPresent = model.delete(key);
        expect([map.delete(key), set.delete(key)]).toEqual([wasPresent, wasPresent]);
      } else {
        for (const each of [map, set, model]) each.clear();
      }
      expect([...map]).toEqual([...model]);
      expect([...set]).toEqual([...model.keys()]);
      expect([map.size, set.size]).toEqual([model.size, model.size]);
      expect([map.get(key), set.has(key)]).toEqual([model.get(key), model.has(key)]);
    }
  }),
);
