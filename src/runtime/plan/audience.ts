// Tells the payload encoder how the handlers of a runtime read each topic.
import { takesFrom } from '../../core/message/topic-pattern.js';
import type { Audience } from '../base/payload-encoder.js';
import type { StartPlan } from './start-checks.js';

export function audienceOf({ plans, fullName, options }: StartPlan): Audience {
  return {
    logger: options.logger,
    readersOf(name) {
      const topic = fullName(name);
      return plans
        .filter(({ spec }) => takesFrom(spec, topic))
        .flatMap(({ readers, patternReader }) => patternReader ?? readers.get(topic) ?? []);
    },
  };
}
