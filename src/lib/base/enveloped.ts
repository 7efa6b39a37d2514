/** For each machine in an envelope, the channels of the others, and whether it has any state. */
export const enveloped = new WeakMap<object, { others: string[]; isUsed: () => boolean }>();
