// Gives one check of a rehearsal a real plan and broker, and the subscriptions and workers that a case describes.
import { defineHandler, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import type { PulseworkConfig } from 'pulsework/operations';
import { runtimeOptionsOf } from '../../../src/tools/operations/config.js';
import { Inspection } from '../../../src/tools/operations/messages/inspection.js';
import type {
  LiveSubscription,
  LiveSubscriptions,
} from '../../../src/tools/operations/rehearse/base/live-subscriptions.js';
import { TopicTraffic } from '../../../src/tools/operations/rehearse/base/topic-traffic.js';
import { WorkflowHandlers } from '../../../src/tools/operations/workflow-handlers.js';
import { planStart } from '../../../src/handlers/plan/start-checks.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

export const full = (name: string) => `persistent://public/default/${name}`;

/** A handler whose subscription has its name. */
export const handler = (name: string, source: string | string[], settings: object = {}) =>
  defineHandler({
    ...{ name, subscription: name, source: [source].flat().map((each) => topic(each)), handle: () => success() },
    ...settings,
  });

/** @param handlers those of the application's worker that consume it */
export const subscribed = (
  name: string,
  subscription: string,
  ...handlers: (string | undefined)[]
): LiveSubscription => ({
  ...{ topic: full(name), subscription, backlog: 0 },
  consumers: handlers.map((each) => ({ handler: each, worker: 'own' })),
});

export interface Cluster {
  readonly release?: PulseworkConfig | undefined;
  /** The ids of the recent messages of each topic. */
  readonly messages?: Readonly<Record<string, readonly string[]>>;
  /** The topics to which each handler has published, if the worker reports its status. */
  readonly outputs?: Readonly<Record<string, readonly string[]>>;
  readonly live?: Partial<LiveSubscriptions> | undefined;
}

export async function observe({ release = {}, messages = {}, outputs, live }: Cluster) {
  const transport = closedAfterTest(embedded());
  const { broker } = transport;
  for (const [name, ids] of Object.entries(messages)) {
    for (const id of ids) {
      await broker.publish(name, { payload: Buffer.from('1'), properties: { 'pulsework-message-id': id } });
    }
  }
  const application = runtimeOptionsOf(release, transport);
  const { allHandlers, declaredWorkflows } = new WorkflowHandlers(release.workflows, undefined);
  const inspection = new Inspection(planStart({ ...application, handlers: [...application.handlers, ...allHandlers] }));
  const handlers = Object.entries(outputs ?? {}).map(([name, topics]) => ({
    handler: name,
    outputs: topics.map(full),
  }));
  const observed: LiveSubscriptions = {
    ...{ all: [], ownWorkers: new Set(['own']), ownReports: outputs ? [{ handlers } as never] : [] },
    ...{ topics: broker.topics(), compactedTopics: new Set(), hasStatistics: true, unreadTopicCount: 0 },
    ...{ sourcesByPlan: new Map(), retryTopicsByPlan: new Map(), ...live },
  };
  return { live: observed, inspection, traffic: new TopicTraffic(inspection, 0), broker, declaredWorkflows };
}
