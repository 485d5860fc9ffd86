// Compiled but not run: both decorator modes reject the same mistakes.
import { success } from 'pulsework';
import type { Delivery, Outcome } from 'pulsework';
import { Subscribe } from 'pulsework/decorators';
import { Signal, Workflow, defineWorkflow, workflowContract } from 'pulsework/workflow';
import type { ExtendedFlow, Workflows } from 'pulsework/workflow';
import { orders, text } from './billing.js';

export class Methods {
  @Subscribe(orders, { batch: { maxMessages: 2 } })
  batch(_: readonly Delivery<string>[]): Outcome {
    return success();
  }
  // @ts-expect-error a batch handler takes an array
  @Subscribe(orders, { batch: { maxMessages: 2 } })
  single(_: Delivery<string>): Outcome {
    return success();
  }
  // @ts-expect-error the payload is a string
  @Subscribe(orders)
  wrongPayload(_: Delivery<number>): Outcome {
    return success();
  }
  // @ts-expect-error the payload may be any string
  @Subscribe(orders)
  narrowPayload(_: Delivery<'A-1'>): Outcome {
    return success();
  }
  // @ts-expect-error a handler returns an outcome
  @Subscribe(orders)
  noOutcome(): void {}
  // @ts-expect-error a handler is not static
  @Subscribe(orders)
  static onClass(): Outcome {
    return success();
  }
  // @ts-expect-error a handler is not a field
  @Subscribe(orders)
  field = (): Outcome => success();
}

// @ts-expect-error the input is a string
@Workflow('wrong-input', { version: 1, input: text })
export class WrongInput {
  async run(_: ExtendedFlow, input: number): Promise<number> {
    return input;
  }
}

@Workflow('door', { version: 1, input: text })
export class Door {
  isOpen = false;
  @Signal()
  open(): void {
    this.isOpen = true;
  }
  async run(flow: ExtendedFlow<Door>) {
    await flow.step('unlock', () => 1, { compensate: (done: number) => done });
    // @ts-expect-error the step returns a number
    await flow.step('unlock', () => 1, { compensate: (done: string) => done });
    return flow.scope('wait', () => flow.condition('open', () => this.isOpen));
  }
}

export const open = (workflows: Workflows) => workflows.signal(Door, 'a', 'open');
// @ts-expect-error the name is misspelled
export const misspelled = (workflows: Workflows) => workflows.signal(Door, 'a', 'opne');

// The flow of one workflow fits a function that names another type for it.
const gate = workflowContract({ name: 'gate', version: 1, input: text, signals: { open: text } });
const runGate = (flow: ExtendedFlow<typeof gate>) => flow.signal('open');
export const definedGate = defineWorkflow({ ...gate, run: runGate });
export const runAsGate = (flow: ExtendedFlow<Door>) => runGate(flow);
