// The workflow triggers of an application, and the runs that their messages address.
import { PulseworkError } from '../../../../core/base/errors.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { WorkflowRecord, WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { DEFAULT_WORKFLOWS_OPTIONS } from '../../../../workflow/base/workflows-options.js';
import type { RuntimeClientRegistration } from '../../../../workflow/client/workflow-client.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { eventTopicName, type EventMessage, type StartEvent } from '../../../../workflow/events/event-message.js';
import type { ValidationDependencies } from '../../../../workflow/intake/event-validation.js';
import {
  eventsByVersion,
  selectEvents,
  triggerSubscriptionsOf,
  type TriggerSubscription,
} from '../../../../workflow/triggers/trigger-versions.js';
import { startRequestId } from '../../../../workflow/storage/internal/waiting-starts.js';
import type { PulseworkConfig } from '../../config.js';
import { handlerLabelOf } from '../../handler-labels.js';
import { openStoredWorkflows, type StoredWorkflows } from '../../rehearse/base/stored-workflows.js';
import { WorkflowHandlers } from '../../workflow-handlers.js';
import type { Inspection } from '../inspection.js';
import type { WorkflowIntake } from './forgotten-work.js';
import { MessageDecoder } from './message-decoder.js';

/** Resolves to undefined if the store has no tables yet. */
type OpenStore = () => Promise<ValidationDependencies | undefined>;

/** The triggers of one workflow type that share a subscription, and therefore a handler. */
export class Trigger {
  readonly workflow: string;
  readonly plan: HandlerPlan;
  /** Such as `settle, from priced`. */
  readonly label: string;
  /** Newest first. */
  readonly versions: readonly DeclaredWorkflow[];
  readonly canStart: boolean;
  readonly canCancel: boolean;
  readonly signalNames: readonly string[];
  readonly #subscription: TriggerSubscription;
  readonly #decoder: MessageDecoder;
  readonly #openStore: OpenStore;

  constructor(workflow: string, subscription: TriggerSubscription, inspection: Inspection, openStore: OpenStore) {
    const { name, versions } = subscription;
    this.workflow = workflow;
    this.plan = inspection.planOf(name);
    this.label = handlerLabelOf(this.plan);
    this.versions = versions.map((each) => each.workflow);
    this.canStart = versions[0]?.triggers.some(({ kind }) => kind === 'start') === true;
    this.canCancel = versions.some(({ triggers }) => triggers.some(({ kind }) => kind === 'cancel'));
    this.signalNames = versions.flatMap(({ triggers }) =>
      triggers.flatMap((each) => (each.kind === 'signal' ? each.signal : [])),
    );
    this.#subscription = subscription;
    this.#decoder = new MessageDecoder(this.plan, inspection);
    this.#openStore = openStore;
  }

  /** The events as a worker derives them. Undefined if the trigger cannot read the message. @throws store errors */
  async eventsOf(received: ReceivedMessage): Promise<readonly EventMessage[] | undefined> {
    const message = await this.#decoder.withSchema(received);
    const delivery = message && (await this.#decoder.decode(message)).delivery;
    if (message === undefined || delivery === undefined) return undefined;
    const versions = await eventsByVersion(this.#subscription, delivery, () => message).catch(() => undefined);
    const store = await this.#openStore();
    return versions && (store === undefined ? versions[0]?.events : selectEvents(this.workflow, versions, [], store));
  }

  async recordOf(id: string): Promise<WorkflowRecord | undefined> {
    return (await this.#openStore())?.records.runs.get({ name: this.workflow, id });
  }

  async historyOf(id: string): Promise<WorkflowSnapshot | undefined> {
    return (await this.#openStore())?.records.runs.read({ name: this.workflow, id });
  }
}

export class ApplicationTriggers {
  readonly all: readonly Trigger[];
  /** By handler name. It has the triggers and the handlers of the workflow topics. */
  readonly intakes: Map<string, WorkflowIntake> = new Map();
  #opening: Promise<StoredWorkflows | undefined> | undefined;

  /** @param running the workflows of this process, for a config that was taken from a running worker */
  constructor(inspection: Inspection, config: PulseworkConfig, running: readonly RuntimeClientRegistration[]) {
    const { store, declaredWorkflows } = new WorkflowHandlers(config.workflows, config.workflowCodec);
    const openConfigured: OpenStore = async () => {
      if (store === undefined || store.name === 'memory') {
        throw new PulseworkError('NOT_SUPPORTED', 'the workflow store is in the memory of a worker');
      }
      return (this.#opening ??= openStoredWorkflows(store, declaredWorkflows, inspection.start.options));
    };
    const newestFirst = declaredWorkflows.toSorted((a, b) => b.options.version - a.options.version);
    const names = new Set([...newestFirst.map(({ name }) => name), ...running.flatMap(({ host }) => host.names)]);
    this.all = [...names].flatMap((name) => {
      const host = registrationOf(name, running)?.host;
      const openStore = host ? async () => host : openConfigured;
      const triggers = triggerSubscriptionsOf(host?.versions(name) ?? newestFirst.filter((each) => each.name === name))
        .filter((subscription) => inspection.start.plans.some((plan) => plan.name === subscription.name))
        .map((subscription) => new Trigger(name, subscription, inspection, openStore));
      const worker = host ?? running.find((each) => each.host.names.includes(name))?.host;
      const retentionMs = (worker ?? config.workflows)?.retentionMs ?? DEFAULT_WORKFLOWS_OPTIONS.retentionMs;
      const addIntake = (plan: HandlerPlan, eventsOf: WorkflowIntake['eventsOf']): void => {
        const deletedMsOf = async (id: string): Promise<number | undefined> =>
          (worker ?? (await openConfigured()))?.records.tombstones.deletedMsOf({ name, id });
        this.intakes.set(plan.name, { retentionMs, eventsOf, deletedMsOf });
      };
      for (const trigger of triggers) addIntake(trigger.plan, (message) => trigger.eventsOf(message));
      const eventPlan = inspection.start.plans.find((plan) => plan.name === eventTopicName(name));
      if (eventPlan !== undefined) addIntake(eventPlan, createEventReader(eventPlan, inspection));
      return triggers;
    });
  }

  async close(): Promise<void> {
    await (await this.#opening?.catch(() => undefined))?.close();
  }
}

function createEventReader(plan: HandlerPlan, inspection: Inspection): WorkflowIntake['eventsOf'] {
  const decoder = new MessageDecoder(plan, inspection);
  return async (message) => {
    const { delivery } = await decoder.decode(message);
    return delivery && [delivery.payload as EventMessage];
  };
}

/** A client may have only a contract, which lacks the triggers. */
export function registrationOf(
  name: string,
  running: readonly RuntimeClientRegistration[],
): RuntimeClientRegistration | undefined {
  return running.find(({ host }) => host.versions(name).some(({ options }) => (options.triggers ?? []).length > 0));
}

/** Whether the message of this start began the run, in a worker or in any replay. */
export function isStartedBy({ startEventId, startId = '' }: WorkflowRecord, { eventId = '' }: StartEvent): boolean {
  return startEventId === eventId || `${startId}/`.startsWith(`${startRequestId(eventId)}/`);
}
