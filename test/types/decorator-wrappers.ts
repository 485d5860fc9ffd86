// Code that wraps the decorators or is generic must compile. Checked by `tsc`, never run.
/* oxlint-disable typescript/no-unnecessary-type-parameters -- parameters are there for their types */
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { defineHandler, success, type Delivery, type HandlerDefinition, type Outcome, type Topic } from 'pulsework';
import { Subscribe, type BatchMethodDecorator, type HandlerMethodDecorator } from 'pulsework/decorators';
import { Workflow, type ExtendedFlow, type WorkflowClass } from 'pulsework/workflow';
import { z } from 'zod';
import { orders } from './topics.js';

export const single: HandlerMethodDecorator<{ id: string; cents: number }> = Subscribe(orders);
export const batch: BatchMethodDecorator<{ id: string; cents: number }> = Subscribe(orders, { batch: {} });
export const untyped: MethodDecorator = Subscribe(orders);
export const onClass: (workflowClass: WorkflowClass<string>) => void = Workflow('a', { version: 1, input: z.string() });

export function Ordered<P>(source: Topic<never, P>): HandlerMethodDecorator<P> {
  return Subscribe(source, { ordering: 'key' });
}

export function handlerClassOf<P>(source: Topic<never, P>): object {
  class Generic {
    @Subscribe(source)
    handle(_: Delivery<P>): Outcome {
      return success();
    }
  }
  return Generic;
}

export abstract class Base<Result extends Outcome> {
  abstract result: Result;

  @Subscribe(orders)
  async handle(): Promise<Result> {
    return this.result;
  }
}

export function workflowClassOf<S extends StandardSchemaV1>(input: S): WorkflowClass {
  @Workflow('generic', { version: 1, input })
  class Generic {
    async run(_: ExtendedFlow, given: StandardSchemaV1.InferOutput<S>): Promise<unknown> {
      return given;
    }
  }
  return Generic;
}

export const forward = (options: Parameters<typeof defineHandler>[0]): HandlerDefinition => defineHandler(options);
