// A booking that a topic cancels during its cooling-off period, for the tests of `cancelOn`.
import { minutes, topic } from 'pulsework';
import { cancelOn, defineWorkflow, type ExtendedFlow, type WorkflowDefinition } from 'pulsework/workflow';
import { z } from 'zod';

export const COOLING_OFF_MS = minutes(10);
export const cancellations = topic('cancellations', { payload: z.object({ bookingId: z.string() }) });
export const onCancellation = cancelOn(cancellations, { id: ({ payload }) => payload.bookingId });

export class Bookings {
  readonly #effects: { readonly id: string; readonly effect: string }[] = [];
  readonly #coolingOffMs: number;

  constructor(coolingOffMs = COOLING_OFF_MS) {
    this.#coolingOffMs = coolingOffMs;
  }

  effectsOf(id: string): string[] {
    return this.#effects.filter((each) => each.id === id).map(({ effect }) => effect);
  }

  readonly run = async (flow: ExtendedFlow): Promise<void> => {
    const record = (effect: string) => (): void => void this.#effects.push({ id: flow.id, effect });
    await flow.step('charge', record('charge'), { compensate: record('refund') });
    await flow.sleep('cooling off', this.#coolingOffMs);
    await flow.step('ship', record('ship'));
  };

  define(options: object = {}): WorkflowDefinition {
    const defaults = { name: 'booking', version: 1, input: z.unknown(), triggers: [onCancellation], run: this.run };
    return defineWorkflow({ ...defaults, ...options }) as WorkflowDefinition;
  }
}
