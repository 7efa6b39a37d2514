/**
 * Numbers and times as the status page shows them. The page contains this class as text, so it may
 * use nothing from outside but types.
 */
export class Texts {
  /** From this node's clock to the reader's, ms. */
  clockOffsetMs = 0;

  count(value: number): string {
    const digits = value > 0 && value < 10 ? 1 : 0;
    return value.toLocaleString("en-US", { maximumFractionDigits: digits });
  }

  /** Three digits at most: 0.42, 3.1, 27 */
  ms(value: number): string {
    const digits = value < 1 ? 2 : value < 10 ? 1 : 0;
    return value.toLocaleString("en-US", { maximumFractionDigits: digits });
  }

  bytes(value: number): string {
    const gib = value / 2 ** 30;
    return gib >= 1 ? `${this.count(gib)} GiB` : `${this.count(value / 2 ** 20)} MiB`;
  }

  elapsed(ms: number): string {
    const seconds = Math.max(0, Math.round(ms / 1_000));
    const [minutes, hours, days] = [60, 3_600, 86_400].map((unit) => Math.floor(seconds / unit));
    if (days) return days === 1 ? "1 day" : `${days} days`;
    if (hours) return `${hours} h ${(minutes ?? 0) % 60} min`;
    return minutes ? `${minutes} min` : `${seconds} s`;
  }

  /** A time of this node, by the reader's clock. */
  time(ms: number, precision: "minutes" | "seconds" = "seconds"): string {
    const date = new Date(ms + this.clockOffsetMs);
    const two = (value: number): string => String(value).padStart(2, "0");
    const minutes = `${two(date.getHours())}:${two(date.getMinutes())}`;
    return precision === "minutes" ? minutes : `${minutes}:${two(date.getSeconds())}`;
  }

  capitalized(text: string): string {
    return text.charAt(0).toUpperCase() + text.slice(1);
  }

  sentence(text: string): string {
    return `${this.capitalized(text)}${/[.!?]$/.test(text) ? "" : "."}`;
  }
}
