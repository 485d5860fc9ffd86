// Decodes the waiting, retrying and recent messages of each handler with the new schemas, and words the result.
import { toError } from '../../../../core/base/errors.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import { originIdOf, readOrigin, readSourceRedrive } from '../../../../core/message/origin.js';
import { REASON_PROPERTY } from '../../../../core/outcome/failure-properties.js';
import { readRetryLetter } from '../../../../core/outcome/retry-letter.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { ForeignLetterFilter } from '../../../../handlers/receive/foreign-letter-filter.js';
import type { ArrivedMessage } from '../../../../handlers/state/arrived-message.js';
import { EVENT_SUBSCRIPTION } from '../../../../workflow/events/event-message.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import { readRange } from '../../messages/topic-range.js';
import { acceptNameOf } from '../base/acceptance.js';
import { FieldUsage, renameFindings } from '../base/field-usage.js';
import { findSubscription } from './handler-findings.js';
import { createIdentityCheck, type IdentitySources } from '../identities/identity-checks.js';
import { existingTopics, type LiveSubscriptions } from '../base/live-subscriptions.js';
import { SILENT_LOGGER, createMessageJudge, type IntakeCheck, type MessageProblem } from './message-judge.js';
import { sampleTopic, type SampleRequest } from '../base/message-sample.js';
import { retryLimitFindings } from './retry-limits.js';
import { addToTally, displayText, failedCheck, type Group, type Tally } from '../base/tally.js';
import type { PartialReport, RehearsalFinding, RehearseOptions, TopicSample } from '../base/types.js';

const MAX_DEAD_LETTERS_READ = 100_000;
const MESSAGES_PER_PROGRESS = 100;

export interface MessageCheck extends Pick<RehearseOptions, 'onProgress'>, IdentitySources {
  readonly live: LiveSubscriptions;
  readonly intakeChecks: ReadonlyMap<string, IntakeCheck>;
  readonly sample: number;
  readonly sinceMs: number;
}

interface MessageSubject {
  readonly kind: MessageProblem['kind'];
  readonly isWaiting: boolean;
}

export async function checkMessages(deps: MessageCheck): Promise<PartialReport & { readonly topics: TopicSample[] }> {
  const { inspection, live } = deps;
  const findings: RehearsalFinding[] = [];
  const topics: TopicSample[] = [];
  const notChecked: string[] = [];
  for (const [plan, sources] of live.sourcesByPlan) {
    for (const topic of [...sources, ...(await existingTopics(live.retryTopicsByPlan.get(plan) ?? [], inspection))]) {
      try {
        const checked = await checkTopic(plan, topic, !sources.includes(topic), deps);
        topics.push(checked.sample);
        findings.push(...checked.findings);
        notChecked.push(...checked.notChecked);
      } catch (error) {
        findings.push(failedCheck('messages', `the messages of ${topic}`, error, plan.redact));
      }
    }
  }
  return { findings, topics, notChecked };
}

function planSample(plan: HandlerPlan, topic: string, isRetryTopic: boolean, deps: MessageCheck): SampleRequest {
  const { subscription, initialPosition } = plan.spec;
  const own = findSubscription(deps.live, plan, topic);
  const isNew = plan.isBroadcast || (own === undefined && deps.live.hasStatistics);
  const ofNew = isRetryTopic || initialPosition !== 'latest' ? 'all' : 'none';
  // A retry is a copy of a source message. An old event may rightly address a version that is gone.
  const hasRecent = subscription !== EVENT_SUBSCRIPTION && (!isRetryTopic || !deps.live.hasStatistics);
  return {
    topic,
    subscription,
    waiting: isNew ? ofNew : own?.backlog === 0 ? 'none' : 'unacknowledged',
    recentSinceMs: hasRecent ? deps.sinceMs : undefined,
    size: deps.sample,
  };
}

async function checkTopic(
  plan: HandlerPlan,
  topic: string,
  isRetryTopic: boolean,
  deps: MessageCheck,
): Promise<PartialReport & { readonly sample: TopicSample }> {
  const { inspection, onProgress } = deps;
  const fields = new FieldUsage();
  const judge = createMessageJudge(plan, inspection, fields);
  const running = findSubscription(deps.live, plan, topic);
  const identities = createIdentityCheck(plan, topic, running, { ...deps, fields });
  const foreignLetters = new ForeignLetterFilter(plan, SILENT_LOGGER);
  const tally: Tally<MessageSubject> = {};
  const counts = { waiting: 0, recent: 0 };
  let letters: Promise<ReadonlyMap<string, string>> | undefined;
  const deadLettered = (): Promise<ReadonlyMap<string, string>> => (letters ??= readDeadLetters(plan, topic, deps));
  const alsoRejected = new Set<string>();
  const request = planSample(plan, topic, isRetryTopic, deps);
  const hasMoreWaiting = await sampleTopic(request, inspection, async (received, isWaiting) => {
    const message: ArrivedMessage = readSourceRedrive(
      isRetryTopic ? { ...received, ...readRetryLetter(received) } : received,
    );
    if (foreignLetters.rejects(message)) return;
    const group = isWaiting ? 'waiting' : 'recent';
    const isProgressDue = counts[group] % MESSAGES_PER_PROGRESS === 0;
    counts[group] += 1;
    if (isProgressDue) onProgress?.({ subject: topic, done: counts[group], total: deps.sample });
    const isHandled = async (): Promise<boolean> =>
      !isWaiting &&
      !isRetryTopic &&
      running !== undefined &&
      (await inspection.isAcknowledged(running.subscription, message.id)) !== false;
    const problem = await judge(
      message,
      async (delivery) =>
        (await deps.intakeChecks.get(plan.name)?.(delivery, message)) ??
        identities?.add(delivery, message, await isHandled()),
    );
    if (problem === undefined) return;
    // The running release has failed on such a message too, so the deploy changes nothing.
    const reason = isWaiting ? undefined : (await deadLettered()).get(originIdOf(message));
    if (reason !== undefined) return void alsoRejected.add(reason);
    addToTally(
      tally,
      { kind: problem.kind, isWaiting },
      { id: formatMessageId(message.id), cause: problem.cause },
      plan.redact,
    );
  });
  const groups = Object.values(tally);
  // The letters may be those of a release that was rolled back. The running one has then accepted such messages since.
  for (const { subject, cause } of groups) if (!subject.isWaiting) alsoRejected.delete(normalizeReason(cause));
  const sample = { handler: plan.name, topic, ...counts, hasMoreWaiting };
  const findings = groups.map((group) =>
    findingOf(group, sample, plan, alsoRejected.has(normalizeReason(group.cause))),
  );
  findings.push(...unreadBacklogFindings(sample, plan, deps));
  if (isRetryTopic) {
    const limits = await retryLimitFindings(plan, topic, deps.sinceMs, inspection).catch(toError);
    if (!(limits instanceof Error)) return { sample, findings: [...findings, ...limits], notChecked: [] };
    const reason = displayText(limits.message, plan.redact);
    return { sample, findings, notChecked: [`the attempt limit of "${plan.name}", because ${reason}`] };
  }
  const compared = (await identities?.finish(deadLettered).catch((error: unknown) => toError(error).message)) ?? [];
  findings.push(...renameFindings(fields, `"${plan.name}"`, `messages of ${topic}`, plan.redact));
  if (typeof compared !== 'string') return { sample, findings: [...findings, ...compared], notChecked: [] };
  return { sample, findings, notChecked: [`${identities?.subject}, because ${displayText(compared, plan.redact)}`] };
}

/** On a scalable topic, the waiting messages are decoded only if they are among the recent ones. */
function unreadBacklogFindings(
  { topic, waiting, hasMoreWaiting, recent }: TopicSample,
  plan: HandlerPlan,
  { live, sample }: MessageCheck,
): RehearsalFinding[] {
  const { backlog = 0 } = findSubscription(live, plan, topic) ?? {};
  if (!hasMoreWaiting || waiting > 0 || recent >= Math.min(backlog, sample)) return [];
  return [
    {
      check: 'messages',
      status: 'unchecked',
      message: `could not tell which messages of ${topic} wait for "${plan.name}"; it has a backlog of ${backlog.toLocaleString('en-US')}, but only ${pluralizeCount(recent, 'recent message')}`,
      fix: 'pass a --since that reaches the oldest waiting message',
      acceptName: acceptNameOf(plan.spec.subscription, topic),
    },
  ];
}

/** Returns the normalized reason of each letter, by the id of its message. */
async function readDeadLetters(
  plan: HandlerPlan,
  source: string,
  { inspection, sinceMs }: MessageCheck,
): Promise<ReadonlyMap<string, string>> {
  const reasons = new Map<string, string>();
  for (const partition of await inspection.partitionsOf(plan.deadLetterTopic(source))) {
    for await (const letter of readRange(partition, { sinceMs, untilMs: Infinity }, inspection)) {
      if (reasons.size >= MAX_DEAD_LETTERS_READ) return reasons;
      const { originId, originTopic = source } = readOrigin(letter);
      if (originTopic === source) reasons.set(originId, normalizeReason(letter.properties[REASON_PROPERTY] ?? ''));
    }
  }
  return reasons;
}

function findingOf(
  { subject: { kind, isWaiting }, cause, count, examples }: Group<MessageSubject>,
  { handler, topic, waiting, recent }: TopicSample,
  { deadLetter, spec }: HandlerPlan,
  isAlsoRejected: boolean,
): RehearsalFinding {
  const total = isWaiting ? waiting : recent;
  const percent = (100 * count) / total;
  const share = `${count.toLocaleString('en-US')} of ${pluralizeCount(total, isWaiting ? 'waiting message' : 'recent message')} (${percent < 1 ? 'under 1' : Math.floor(percent)}%) on ${topic}`;
  const base = { check: 'messages', count, examples } as const;
  if (kind === 'unknown') {
    const fix = 'a rehearsal starts no plugin, so let onReceive work without onStart';
    return { ...base, status: 'unchecked', message: `could not decode ${share} for "${handler}": ${cause}`, fix };
  }
  const harm = `"${handler}" would ${deadLetter === 'publish' ? 'dead-letter' : 'reject'} ${share}`;
  const identity = ['rejected messages', handler, topic, normalizeReason(cause)];
  if (isAlsoRejected) {
    return { ...base, status: 'warning', identity, message: `${harm}, like the running release: ${cause}` };
  }
  return {
    ...base,
    status: 'error',
    message: `${harm}: ${cause}`,
    acceptName: acceptNameOf(spec.subscription, topic),
    fix: isWaiting
      ? 'accept the old form too, for example with a default, until these messages are handled'
      : 'accept the old form too, or change the producers first; pass --since if they have changed already',
  };
}
