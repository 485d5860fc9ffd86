// Reads the option names from the interfaces in the source, so that a new option cannot stay out of the pairs.
import ts from 'typescript-6';
import { filesUnder, isTypeScript, parse, textOf } from '../../architecture/source-files.js';

/** The interfaces that declare the options below each path. */
const INTERFACES: Readonly<Record<string, readonly string[]>> = {
  handler: ['HandlerOptions', 'HandlerDefinitionOptions', 'SourcePayload'],
  'handler.batch': ['BatchOptions'],
  'handler.consumer': ['ConsumerOptions'],
  'handler.redelivery': ['RedeliveryPolicyOptions'],
  'handler.outage': ['OutageRule'],
  'handler.idempotent': ['IdempotentOptions'],
  'handler.effects': ['EffectsOptions'],
  'handler.transactional': ['TransactionalOptions'],
  'handler.fairness': ['FairnessOptions'],
  'handler.deliveryPause': ['DeliveryPauseOptions'],
  class: ['HandlerClassDefaults'],
  topic: ['TopicOptions'],
  'topic.producer': ['ProducerOptions'],
  'topic.producer.batching': ['ProducerBatching'],
  runtime: ['RuntimeOptions', 'PulseworkConfig'],
  'runtime.redelivery': ['RedeliveryPolicyOptions'],
  'runtime.workflows': ['WorkflowsOptions'],
  workflow: ['WorkflowOptions'],
  'workflow.limits': ['WorkflowLimit', 'WorkflowLimits'],
  'workflow.triggers': ['TriggerOptions', 'StartOnOptions'],
  step: ['StepPolicy', 'StepOptions'],
  'step.remote': ['RemoteStep'],
  'step.redelivery': ['RedeliveryPolicyOptions'],
};

/** Maps each option's path, such as `handler.batch.maxBytes`, to the interface that declares it. */
export function declaredOptions(): Map<string, string> {
  const sources = filesUnder('src', 'decorators').filter(isTypeScript).map(textOf);
  const options = new Map<string, string>();
  for (const [path, types] of Object.entries(INTERFACES)) {
    for (const type of types) {
      const declaration = sources
        .filter((text) => text.includes(`interface ${type}`))
        .flatMap((text) => parse(text).statements.filter(ts.isInterfaceDeclaration))
        .find(({ name }) => name.text === type);
      if (declaration === undefined) throw new Error(`interface ${type} was renamed; update declared-options.ts`);
      for (const { name } of declaration.members) {
        if (name !== undefined && ts.isIdentifier(name)) options.set(`${path}.${name.text}`, type);
      }
    }
  }
  return options;
}
