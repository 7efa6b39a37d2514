/** The largest unsigned 64-bit integer, the limit of the wire and disk formats. */
export const U64_MAX = 0xffff_ffff_ffff_ffffn;
