/**
 * The trailer that marks a "not leader" response. It contains an encoded `LeaderHint`, and is empty
 * if no leader is known.
 */
export const LEADER_HINT_TRAILER = "tsoracle-leader-hint-bin";
