// Tells the payload encoder how the handlers of a runtime read each topic.
import { withoutPartition } from '../../core/message/topic-name.js';
import { subscribesTo } from '../../core/message/topic-pattern.js';
import { CreationHooks } from '../base/creation-hooks.js';
import { attachEncodingContext, type EncodingContext } from '../base/payload-encoder.js';
import { allPlansOf, type StartPlan } from './start-checks.js';

/** Also attaches the result to the runtime's outbox, which encodes messages by itself. */
export function createEncodingContext(start: StartPlan): EncodingContext {
  const { plugins, fullName, options } = start;
  const plans = allPlansOf(start);
  const tables = [...start.tables, ...plans.flatMap((plan) => plan.tables)];
  const tableTopics = new Set(tables.map(({ topic }) => withoutPartition(topic)));
  const audience: EncodingContext = {
    logger: options.logger,
    workflowCodec: options.workflowCodec,
    creationHooks: CreationHooks.of(plugins),
    hasTable: (name) => tableTopics.has(withoutPartition(fullName(name))),
    readersOf(name) {
      const topic = fullName(name);
      return plans
        .filter(({ spec }) => subscribesTo(spec, topic))
        .flatMap(({ readers, patternReader }) => patternReader ?? readers.get(topic) ?? []);
    },
  };
  if (options.outbox !== undefined) attachEncodingContext(options.outbox, audience);
  return audience;
}
