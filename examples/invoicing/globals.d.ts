/** Hono's declarations refer to this type, which those of Node 20 lack. */
interface CloseEvent extends Event {}
