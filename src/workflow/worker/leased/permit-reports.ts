// Tells limiters, in the background, that a step's permit has begun or ended. A report that fails is repeated after the
// run's next write. If there is none, the limiter's audit frees the permit.
import type { PermitReport, StepLimiterClient } from './step-limiter-client.js';

export class PermitReports {
  readonly #client: StepLimiterClient;
  readonly #afterWrite: PermitReport[] = [];
  readonly #storing: Set<Promise<unknown>> = new Set();
  /** These also wake the limiter. */
  readonly #unfinished: Set<Promise<unknown>> = new Set();

  constructor(client: StepLimiterClient) {
    this.#client = client;
  }

  send(report: PermitReport): void {
    const storing = this.#client.report(report);
    track(this.#storing, storing);
    const finishing = storing.then(() => this.#client.wakeIfNeeded(report));
    track(
      this.#unfinished,
      finishing.catch(() => this.sendAfterWrite(report)),
    );
  }

  sendAfterWrite(report: PermitReport): void {
    this.#afterWrite.push(report);
  }

  onWritten(): void {
    for (const report of this.#afterWrite.splice(0)) this.send(report);
  }

  /** A claim waits for this, so that it does not find the permit of the run's previous step. */
  async whenStored(): Promise<void> {
    await Promise.allSettled(this.#storing);
  }

  async whenDone(): Promise<void> {
    await Promise.allSettled(this.#unfinished);
  }
}

function track(pending: Set<Promise<unknown>>, promise: Promise<unknown>): void {
  const forget = (): void => void pending.delete(promise);
  pending.add(promise);
  promise.then(forget, forget);
}
