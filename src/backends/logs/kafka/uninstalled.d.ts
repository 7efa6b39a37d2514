/**
 * The client needs Node 22, so the checkout does not install it. `check-kafka.ts` checks the
 * code against the client's own declarations.
 */
declare module "@platformatic/kafka";
