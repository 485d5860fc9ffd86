// Finds the topics with recent messages that a handler or a workflow of the running release would no longer publish to.
import { Semaphore } from '../../../../core/base/async/semaphore.js';
import { MESSAGE_ID_PROPERTY } from '../../../../core/message/id-properties.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../../../workflow/events/event-message.js';
import { readsSource } from '../base/live-subscriptions.js';
import type { TrafficContext } from './lost-consumers.js';
import { readRecentMessages } from '../base/message-sample.js';
import type { RehearsalFinding } from '../base/types.js';

const check = 'handlers';
const MAX_TOPICS_READ = 200;
const MESSAGES_PER_TOPIC = 100;
const CONCURRENT_READS = 8;
/** The topics that Pulsework itself writes. A dead letter or a retry keeps the id of its message. */
const INTERNAL_TOPIC_PATTERN = /-(DLQ|RETRY)$|\/pulsework-[^/]*$/;

interface Producer {
  /** Such as `handler "charge"`. */
  readonly label: string;
  /** The topics that the release declares for it. Empty if the release lacks it. */
  readonly declared: ReadonlySet<string>;
  /** The topics to which it has published. Undefined unless the workers' status says. */
  readonly reported: readonly string[] | undefined;
  readonly hasSent: (messageId: string) => boolean;
}

/** Only `publishes` says where the new code sends, so a producer without it counts only if it is removed. */
export async function lostProducerFindings(
  declared: readonly DeclaredWorkflow[],
  context: TrafficContext,
): Promise<RehearsalFinding[]> {
  const producers = [...runningHandlers(context), ...runningWorkflows(declared, context)];
  const sent = await readSentTopics(
    producers.filter(({ reported }) => reported === undefined),
    context,
  );
  const findings: RehearsalFinding[] = [];
  for (const producer of producers) {
    const { label, declared: own, reported } = producer;
    const used = reported ?? sent.get(producer) ?? [];
    const added = [...own].filter((topic) => !used.includes(topic) && !INTERNAL_TOPIC_PATTERN.test(topic));
    // Messages alone may be from before an earlier deploy, unless the topic that replaces theirs has none.
    if (reported === undefined && own.size > 0 && added.length === 0) continue;
    for (const topic of used) {
      if (own.has(topic) || INTERNAL_TOPIC_PATTERN.test(topic) || (await context.traffic.has(topic)) !== true) continue;
      const instead = added.length === 0 ? '' : `, and would publish to ${added.join(', ')}`;
      findings.push({
        check,
        status: 'warning',
        message: `${topic} has recent messages from ${label}, which would no longer publish there${instead}`,
        fix: 'keep publishing to the topic until its consumers have moved',
      });
    }
  }
  return [...findings, ...lostOutboxFindings(context)];
}

/** False only if the workers report no output of a running handler, and no recent message has an id from it. */
export async function mayHavePublished(handler: string, context: TrafficContext): Promise<boolean> {
  const { ownReports, topics, hasStatistics } = context.live;
  const reports = ownReports.flatMap(({ handlers }) => handlers).filter((each) => each.handler === handler);
  if (reports.length === 0 || reports.some(({ outputs }) => outputs.length > 0)) return true;
  // A worker reports only what it has published since its start.
  if (!hasStatistics || topics.length > MAX_TOPICS_READ) return true;
  const hasSent = (messageId: string): boolean => isFromHandler(messageId, handler);
  const producer: Producer = { label: handler, declared: new Set(), reported: undefined, hasSent };
  const sent = await readSentTopics([producer], context).catch(() => undefined);
  return sent?.get(producer)?.length !== 0;
}

function isFromHandler(messageId: string, handler: string): boolean {
  return messageId.includes(`/${handler}/`) && !messageId.startsWith('workflow/');
}

/** Leaves out the handlers whose successors may publish anywhere. */
function runningHandlers({ live, inspection: { start } }: TrafficContext): Producer[] {
  const producers = new Map<string, Producer>();
  const reports = live.ownReports.flatMap(({ handlers }) => handlers);
  for (const { topic, subscription, consumers } of live.all) {
    for (const { handler, worker } of consumers) {
      if (handler === undefined || !live.ownWorkers.has(worker) || handler.startsWith('pulsework-')) continue;
      const plan =
        start.plans.find(({ name }) => name === handler) ??
        start.plans.find((each) => each.spec.subscription === subscription && readsSource(each, topic));
      if (plan !== undefined && plan.publishes === undefined) continue;
      const outputs = reports.filter((each) => each.handler === handler).flatMap((each) => each.outputs);
      producers.set(handler, {
        label: `handler "${handler}"`,
        declared: plan?.publishes ?? new Set(),
        reported: outputs.length === 0 ? undefined : [...new Set(outputs)],
        hasSent: (messageId) => isFromHandler(messageId, handler),
      });
    }
  }
  return [...producers.values()];
}

function runningWorkflows(declared: readonly DeclaredWorkflow[], { live, inspection }: TrafficContext): Producer[] {
  const { fullName } = inspection.start;
  const prefix = fullName(eventTopicName('x')).slice(0, -1);
  return live.all.flatMap(({ topic, subscription, consumers }): Producer | [] => {
    const isOwn = consumers.some(({ worker }) => live.ownWorkers.has(worker));
    if (subscription !== EVENT_SUBSCRIPTION || !topic.startsWith(prefix) || !isOwn) return [];
    const name = topic.slice(prefix.length);
    const lists = declared.filter((each) => each.name === name).map(({ options }) => options.publishes ?? []);
    if (lists.some((list) => list.length === 0)) return [];
    return {
      label: `workflow "${name}"`,
      declared: new Set(lists.flat().map((each) => fullName(each.name))),
      reported: undefined,
      hasSent: (messageId) => messageId.startsWith(`workflow/${name}/`),
    };
  });
}

/** The id of an outgoing message names its producer. */
async function readSentTopics(
  producers: readonly Producer[],
  { live, inspection, traffic }: TrafficContext,
): Promise<ReadonlyMap<Producer, readonly string[]>> {
  if (producers.length === 0) return new Map();
  const declared = producers
    .flatMap((producer) => [...producer.declared])
    .filter((topic) => live.topics.includes(topic));
  const topics = [...new Set([...declared, ...live.topics])].filter((topic) => !INTERNAL_TOPIC_PATTERN.test(topic));
  const limit = new Semaphore(CONCURRENT_READS);
  const idOf = ({ properties }: ReceivedMessage): string => properties[MESSAGE_ID_PROPERTY] ?? '';
  const readIds = async (topic: string): Promise<{ readonly topic: string; readonly ids: readonly string[] }> => {
    const ids: string[] = [];
    if ((await traffic.has(topic)) === true) {
      for await (const message of readRecentMessages(topic, traffic.sinceMs, MESSAGES_PER_TOPIC, inspection)) {
        ids.push(idOf(message));
      }
    }
    return { topic, ids };
  };
  const read = await Promise.all(topics.slice(0, MAX_TOPICS_READ).map((topic) => limit.run(() => readIds(topic))));
  return new Map(
    producers.map((each) => [each, read.flatMap(({ topic, ids }) => (ids.some(each.hasSent) ? topic : []))]),
  );
}

function lostOutboxFindings({ live, inspection }: TrafficContext): RehearsalFinding[] {
  if (inspection.start.options.outbox !== undefined || live.ownReports.every(({ outbox }) => outbox === undefined)) {
    return [];
  }
  const message = 'the workers relay an outbox, but the release has none, so its messages would no longer be published';
  return [{ check, status: 'warning', message, fix: 'keep "outbox" until nothing adds to it and it is empty' }];
}

/** @param subjectByTopic describes the request of a remote step that the workflows would send to each topic */
export function unansweredStepFindings(
  subjectByTopic: Readonly<Record<string, string>>,
  { live, inspection: { start } }: TrafficContext,
): RehearsalFinding[] {
  if (!live.hasStatistics) return [];
  return Object.entries(subjectByTopic).flatMap(([name, subject]): RehearsalFinding | [] => {
    const topic = start.fullName(name);
    // Only the namespaces of the release were read.
    if (!topic.startsWith(`persistent://${start.options.namespace}/`) || live.unreadTopicCount > 0) return [];
    if (live.all.some((each) => each.topic === topic) || start.plans.some((plan) => readsSource(plan, topic))) {
      return [];
    }
    const message = `${subject} would go to ${topic}, which has no subscription, so nothing would answer it`;
    return { check, status: 'warning', message, fix: 'keep the topic, or first deploy the handler that answers there' };
  });
}
