/** Notifies the writer of a stream when the stream can accept more frames. */
export class FrameRoom {
  /** Whether flow control has released everything that was written. */
  #hasPassed = true;
  #waiting: (() => void)[] = [];

  /** Records a written frame. `done` is called once there is room for the next one. */
  wrote(hasPassed: boolean, done: () => void): void {
    this.#hasPassed = hasPassed;
    this.#waiting.push(done);
  }

  onPassed(): void {
    this.#hasPassed = true;
  }

  /** Called when the socket can accept more data. */
  onRoom(): void {
    if (!this.#hasPassed || this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const done of waiting) done();
  }
}
