/** Limits that nodes and clients share. They are constants because all replicas must agree. */

/** The size limit of an encoded value. */
export const VALUE_BYTES_MAX = 256 * 1024;

/** The maximum number of calls that one node or client has in flight for one machine. */
export const CALLS_IN_FLIGHT_MAX = 1_024;
