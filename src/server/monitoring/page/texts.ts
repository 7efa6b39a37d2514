/**
 * Formats numbers and times for the status page. The class's source is inlined in the page, so it
 * may import only types.
 */
export class Texts {
  /** The offset from the node's clock to the browser's clock, in ms. */
  clockOffsetMs = 0;

  count(value: number): string {
    const digits = value > 0 && value < 10 ? 1 : 0;
    return value.toLocaleString("en-US", { maximumFractionDigits: digits });
  }

  /** Formats a latency with fewer decimals as it grows: 0.42, 3.1, 27. */
  ms(value: number): string {
    let digits = 0;
    if (value < 1) digits = 2;
    else if (value < 10) digits = 1;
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

  /** Formats a time from the node in the browser's clock and time zone. */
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
