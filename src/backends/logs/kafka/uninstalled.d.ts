/**
 * Only Kafka's own check needs the client, so the checkout lacks it. `check-kafka.ts` checks the
 * code against the client's own declarations.
 */
declare module "@platformatic/kafka";
