// Refuses a replay while another one runs the same handler.
import { PulseworkError } from '../../../../core/base/errors.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { CommandLock } from '../command-lock.js';
import type { Inspection } from '../inspection.js';

export class ReplayLock {
  readonly #handler: string;
  readonly #lock: CommandLock;
  #partition: string | undefined;

  constructor(inspection: Inspection, { name, spec }: HandlerPlan) {
    this.#handler = name;
    this.#lock = new CommandLock(inspection, `replay-${spec.subscription}`);
  }

  /** One partition stands for all of the handler's. @throws PulseworkError ILLEGAL_STATE */
  acquire(partitions: readonly string[]): Promise<void> {
    this.#partition = partitions.toSorted()[0];
    return this.renewIfLost();
  }

  /** Call before each delivery. @throws PulseworkError ILLEGAL_STATE */
  async renewIfLost(): Promise<void> {
    const partition = this.#partition;
    if (partition === undefined || this.#lock.isHeld(partition) || (await this.#lock.tryAcquire(partition))) return;
    throw new PulseworkError('ILLEGAL_STATE', `another replay to ${this.#handler} is running; wait for its end`);
  }

  close(): Promise<void> {
    return this.#lock.close();
  }
}
