// Parses topic patterns and matches them against the topics of a namespace.
import { DEFAULT_NAMESPACE, deadLetterTopicName, retryTopicName, withoutPartition } from './topic-name.js';
import { toError } from '../base/errors.js';
import type { SubscriptionSpec } from './subscription-spec.js';

/** Whether a pattern matches persistent topics, non-persistent topics or both. */
export type PatternDomain = 'persistent' | 'non-persistent' | 'all';
export const PATTERN_DOMAINS: readonly PatternDomain[] = ['persistent', 'non-persistent', 'all'];

export interface TopicPattern {
  /** For logs and errors. */
  readonly displayText: string;
  /** `tenant/namespace`. */
  readonly namespace: string;
  readonly domain: PatternDomain;
  /** Patterns to send to the broker, narrowest first. Each selects a superset of `matches`. */
  readonly brokerPatterns: readonly string[];
  /** @param topic full name, with or without its partition. */
  matches(topic: string): boolean;
  /** The same pattern, but also matching the retry and dead letter topics of other subscriptions. */
  includingDlqAndRetryTopics(): TopicPattern;
}

const TOPIC_PATTERN_PARTS_REGEX = /^(?:(persistent|non-persistent):\/\/)?(?:([-=:.\w]+)\/([-=:.\w]+)\/)?(.+)$/s;
/**
 * Syntax that means the same in JavaScript, Java and RE2. For other patterns (lookahead, flags, `/`), the client lists
 * the whole namespace and filters it, because a broker disconnects on a pattern that it cannot parse.
 */
const BROKER_SAFE_REGEX_SYNTAX =
  /^(?:[-\w =~!@#%&,;'"<>]|\\[dDwW]|\\[-.*+?()[\]{}|$^\\]|\.|[*+?]|\{\d{1,3}(?:,\d{0,3})?\}|\((?:\?:|(?!\?))|\)|\||\[\^?(?:[-\w.=]|\\[-dDwW.])+\])+$/;
/** Local names of the broker's system topics, and of the topics of the `status` option. */
const SYSTEM_TOPIC_PATTERN =
  /^__|__transaction_pending_ack$|^transaction_coordinator_assign$|pulsework-(status|control)$/;
const DLQ_OR_RETRY_SUFFIX = /-(DLQ|RETRY)$/;

/**
 * Returns the parsed pattern or a problem message. Excludes the retry and dead letter topics of `subscription`, and
 * those of other subscriptions unless the pattern asks for them.
 */
export function topicPattern(
  pattern: string | RegExp,
  subscription: string,
  asked: PatternDomain | undefined,
): TopicPattern | string {
  const parts = parsePattern(pattern, DEFAULT_NAMESPACE);
  if (typeof parts === 'string') return parts;
  const { namespace, regex, flags, domain } = parts;
  if (domain !== undefined && asked !== undefined && domain !== asked) {
    return `names ${domain} topics, but "patternDomain" is ${asked}`;
  }
  const expression = compilePattern(regex, flags);
  if (typeof expression === 'string') return expression;
  const means = { namespace, domain: domain ?? asked ?? 'persistent' };
  const create = (allLetterTopics: boolean): TopicPattern => ({
    displayText: `${namespace}/${regex}`,
    ...means,
    brokerPatterns: brokerPatterns(namespace, flags === '' ? regex : undefined),
    matches: createTopicMatcher({ ...means, expression, subscription, includesDlqAndRetryTopics: allLetterTopics }),
    includingDlqAndRetryTopics: () => create(true),
  });
  return create(false);
}

interface ParsedPattern {
  readonly domain: PatternDomain | undefined;
  readonly namespace: string;
  readonly regex: string;
  readonly flags: string;
}

/** Caches each subscription's compiled pattern. */
const PATTERN_CACHE = new WeakMap<SubscriptionSpec, TopicPattern | string>();

/** Whether a subscription has this topic, by its name or by its pattern. @param topic full name, without its partition. */
export function subscribesTo(spec: SubscriptionSpec, topic: string): boolean {
  const { topics, pattern, subscription } = spec;
  if (pattern === undefined) return topics.includes(topic);
  const parsed = PATTERN_CACHE.get(spec) ?? topicPattern(pattern, subscription, undefined);
  PATTERN_CACHE.set(spec, parsed);
  return typeof parsed !== 'string' && parsed.matches(topic);
}

/** Adds the namespace to a pattern that lacks one. Invalid patterns are returned unchanged. */
export function addNamespaceToPattern(pattern: RegExp, namespace: string): RegExp {
  const parts = parsePattern(pattern, namespace);
  if (typeof parts === 'string') return pattern;
  const domain = parts.domain === undefined ? '' : `${parts.domain}://`;
  return new RegExp(`${domain}${parts.namespace}/${parts.regex}`, parts.flags);
}

function parsePattern(pattern: string | RegExp, ownNamespace: string): ParsedPattern | string {
  const source = typeof pattern === 'string' ? pattern : sourceWithUnescapedSlashes(pattern);
  const flags = typeof pattern === 'string' ? '' : pattern.flags;
  if (withoutAnchors(source).startsWith('topic://')) return 'cannot match scalable topics; name each of them instead';
  const [, domain, tenant, space, regex = ''] = TOPIC_PATTERN_PARTS_REGEX.exec(withoutAnchors(source)) ?? [];
  const namesSpace = tenant !== undefined && space !== undefined;
  // A domain or a slash is valid only together with a namespace.
  if (regex === '' || (!namesSpace && (domain !== undefined || regex.includes('/')))) {
    return 'must be like "orders-.*", "tenant/namespace/orders-.*" or "persistent://tenant/namespace/orders-.*"';
  }
  // Each alternative may repeat the domain and the namespace.
  const prefix = withoutAnchors(source).slice(0, -regex.length);
  return {
    domain: domain as PatternDomain | undefined,
    namespace: namesSpace ? `${tenant}/${space}` : ownNamespace,
    regex: regex.replaceAll(`|${prefix}`, '|').replaceAll(`|^${prefix}`, '|^'),
    // These flags are irrelevant when matching a whole name.
    flags: flags.replaceAll(/[gym]/g, ''),
  };
}

/** Without the backslashes that a RegExp literal needs before a slash. */
function sourceWithUnescapedSlashes({ source }: RegExp): string {
  return source.replaceAll('\\/', '/');
}

interface MatcherOptions {
  readonly namespace: string;
  readonly domain: PatternDomain;
  readonly expression: RegExp;
  readonly subscription: string;
  readonly includesDlqAndRetryTopics: boolean;
}

function createTopicMatcher({
  namespace,
  domain,
  expression,
  subscription,
  includesDlqAndRetryTopics,
}: MatcherOptions): (topic: string) => boolean {
  const domains = domain === 'all' ? ['persistent', 'non-persistent'] : [domain];
  const prefixes = domains.map((one) => `${one}://${namespace}/`);
  const own = [retryTopicName('', subscription), deadLetterTopicName('', subscription)];
  return (topic) => {
    const name = withoutPartition(topic);
    const prefix = prefixes.find((one) => name.startsWith(one));
    if (prefix === undefined || own.some((end) => name.endsWith(end))) return false;
    const local = name.slice(prefix.length);
    if (SYSTEM_TOPIC_PATTERN.test(local) || !expression.test(local)) return false;
    if (includesDlqAndRetryTopics || !DLQ_OR_RETRY_SUFFIX.test(local)) return true;
    // Two readers of dead letter topics must not pass a message back and forth either.
    return targetsDlqOrRetryTopic(expression, local) && !own.some((part) => local.includes(`${part}-`));
  };
}

/** Whether a matching pattern spells out the suffix of a retry or dead letter topic, or does not read its source topic. */
function targetsDlqOrRetryTopic(expression: RegExp, name: string): boolean {
  const at = name.lastIndexOf('-');
  const source = expression.ignoreCase ? expression.source.toUpperCase() : expression.source;
  const stem = name.slice(0, at);
  if (source.includes(name.slice(at + 1)) || !expression.test(stem)) return true;
  // The stem is `<topic>-<subscription>`, and both names may contain hyphens.
  return ![...stem.matchAll(/-/g)].some(({ index }) => expression.test(stem.slice(0, index)));
}

function brokerPatterns(namespace: string, regex: string | undefined): readonly string[] {
  const prefix = `persistent://${namespace}/`;
  const all = `${prefix}.*`;
  if (regex === undefined || regex === '.*' || !BROKER_SAFE_REGEX_SYNTAX.test(regex)) return [all];
  return [`${prefix}${regex.includes('|') ? `(?:${regex})` : regex}`, all];
}

/** Anchors are redundant, because the whole name must match. */
function withoutAnchors(source: string): string {
  return source.replace(/^\^/, '').replace(/(?<!\\)((?:\\\\)*)\$$/, '$1');
}

function compilePattern(regex: string, flags: string): RegExp | string {
  try {
    return new RegExp(`^(?:${regex})$`, flags);
  } catch (error) {
    return `is not a valid regular expression: ${toError(error).message}`;
  }
}
