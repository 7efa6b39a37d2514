/** The machine under test, which sells numbered orders and refunds them. */
import { defineMachine, table } from "tsoracle/app";

export const shop = defineMachine({
  state: {
    orders: table<bigint, { cents: number; isRefunded: boolean }>(),
    /** The amount of each refund, by the ID of its request. */
    refunds: table<string, number>(),
    /** The number of each order, by the ID of its request. */
    numbers: table<string, bigint>(),
  },
  commands: {
    buy({ orders, numbers }, { id, cents }: { id: string; cents: number }, tx) {
      const known = numbers.get(id);
      if (known !== undefined) return known;
      if (cents <= 0) throw tx.refuse("the amount must be positive");
      const number = tx.nextNumber("orders", { first: 1n });
      orders.set(number, { cents, isRefunded: false });
      numbers.set(id, number);
      return number;
    },

    refund({ orders, refunds }, { id, number }: { id: string; number: bigint }, tx) {
      const paid = refunds.get(id);
      if (paid !== undefined) return paid;
      const order = orders.get(number);
      if (order === undefined) throw tx.refuse("the order does not exist");
      if (order.isRefunded) throw tx.refuse("the order is already refunded");
      orders.set(number, { cents: order.cents, isRefunded: true });
      refunds.set(id, order.cents);
      return order.cents;
    },
  },
});
