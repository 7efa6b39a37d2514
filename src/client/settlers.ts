/**
 * The resolve and reject functions of the most recent promise created with `captureSettlers`. All
 * promises share this executor, because a closure per promise would be a tenth of a call's cost.
 */
export let latestResolve: (value: unknown) => void = () => undefined;
export let latestReject: (reason: unknown) => void = () => undefined;

export function captureSettlers(
  resolve: (value: never) => void,
  reject: (reason: unknown) => void,
): void {
  latestResolve = resolve as (value: unknown) => void;
  latestReject = reject;
}
