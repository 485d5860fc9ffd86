// Validates subscription options and reports all problems before a broker is contacted.
import { OptionChecker } from '../../../core/base/options.js';
import {
  SUBSCRIPTION_FIELDS,
  checkSubscriptionFields,
  type SubscriptionSpec,
} from '../../../core/message/subscription-spec.js';

const REQUIRED_FIELDS_AS_UNDEFINED = {
  subscription: undefined,
  type: undefined,
  initialPosition: undefined,
  prefetch: undefined,
  consumerName: undefined,
};
/** Callers that support `pattern` or `orderedNegativeAck` add them through `ExtraOptionChecks`. */
const OPTION_NAMES = SUBSCRIPTION_FIELDS.filter((name) => name !== 'pattern' && name !== 'orderedNegativeAck');

/** Additional option names and their validation. */
export interface ExtraOptionChecks {
  readonly names: readonly string[];
  readonly check: (check: OptionChecker) => void;
  /** Whether topics must be named. @default true */
  readonly requiresTopics?: boolean | undefined;
}

/** @throws ConfigurationError with every problem. */
export function checkSubscriptionSpec(
  spec: { readonly [K in keyof SubscriptionSpec]?: unknown },
  extra?: ExtraOptionChecks,
): void {
  const check = new OptionChecker('subscribe');
  if (check.object('spec', spec)) {
    check.unknownOptions(spec, [...OPTION_NAMES, ...(extra?.names ?? [])]);
    const topics = spec.topics === undefined && extra?.requiresTopics === false ? ['by pattern'] : spec.topics;
    checkSubscriptionFields({ ...REQUIRED_FIELDS_AS_UNDEFINED, ...spec, topics, pattern: undefined }, check);
  }
  extra?.check(check);
  check.throwIfAny();
}
