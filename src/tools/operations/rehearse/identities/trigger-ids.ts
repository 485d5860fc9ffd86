// Checks that the triggers of the new release map recent messages to the runs that those messages started, signalled or cancelled.
import { minutes } from '../../../../core/base/options.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import type { Redact } from '../../../../core/outcome/redaction.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE, namesSentBy } from '../../../../workflow/define/triggers.js';
import type { EventMessage } from '../../../../workflow/events/event-message.js';
import { messageIdentityOf } from '../../../../workflow/triggers/trigger-events.js';
import { eventsByVersion, type TriggerSubscription } from '../../../../workflow/triggers/trigger-versions.js';
import { storedEventId } from '../../../../workflow/storage/events/event-ids.js';
import { latestOf, type IdentityCheck } from './identity-check.js';
import type { FieldUsage } from '../base/field-usage.js';
import { isStored, type StoredWorkflows } from '../base/stored-workflows.js';
import { MAX_EXAMPLES, displayText } from '../base/tally.js';
import { TriggerInputs } from './trigger-inputs.js';
import type { RehearsalFinding } from '../base/types.js';

const check = 'workflows';
const MAX_RUNS_LISTED = 500;
/** A trigger that keeps up starts a run within this time of its message. */
const START_DELAY_MS = minutes(1);
const FIX = 'keep the "id" function for this version, and change it in a new one';

/** The ids of some runs of one workflow, by the stored ids of the events that they have received. */
export type Receivers = ReadonlyMap<string, string>;

export interface TriggerContext {
  readonly workflow: string;
  readonly topic: string;
  readonly acceptName: string;
  readonly receivers: Receivers;
  readonly stored: StoredWorkflows;
  readonly fields: FieldUsage;
  readonly redact: Redact | undefined;
}

interface MappedMessage {
  readonly publishTimeMs: number;
  /** As the runs that it starts record it. */
  readonly topic: string;
  /** The default `eventId` of its signals. */
  readonly identity: string;
  readonly events: readonly Pick<EventMessage, 'kind' | 'id' | 'eventId'>[];
  readonly signals: readonly { readonly name: string; readonly id: string; readonly eventId: string }[];
}

export function createTriggerIdCheck(subscription: TriggerSubscription, context: TriggerContext): IdentityCheck {
  const messages: MappedMessage[] = [];
  const inputs = new TriggerInputs();
  const triggers = subscription.versions.flatMap((each) => each.triggers);
  return {
    subject: `the ids of the triggers of "${context.workflow}"`,
    async add(delivery, message, isHandled) {
      if (!isHandled) return undefined;
      const all = (await eventsByVersion(subscription, delivery, () => message)).flatMap(({ events }) => events);
      for (const event of all) {
        if (event.kind === 'start') {
          inputs.add({ id: event.id, input: event.input, publishTimeMs: message.publishTimeMs });
        }
      }
      messages.push({
        publishTimeMs: message.publishTimeMs,
        topic: delivery.topic,
        identity: messageIdentityOf(delivery),
        events: all.map(({ kind, id, eventId }) => ({ kind, id, eventId })),
        signals: all.flatMap((each) =>
          each.kind === 'signal' ? { name: each.name ?? '', id: each.id, eventId: each.eventId } : [],
        ),
      });
      return undefined;
    },
    async finish() {
      const findings = [...(await startFindings(messages, context)), ...(await inputFindings(inputs, context))];
      for (const signal of new Set(triggers.flatMap((each) => (each.kind === 'signal' ? each.signal : [])))) {
        findings.push(...(await signalFindings(signal, messages, context)));
      }
      return [...findings, ...(await cancellationFindings(messages, context))];
    },
  };
}

/** A missing run alone proves nothing: it may be deleted, or the running release may have ignored the message. */
async function startFindings(messages: readonly MappedMessage[], context: TriggerContext): Promise<RehearsalFinding[]> {
  const { workflow: name, stored } = context;
  const starts = messages.flatMap(({ events, ...rest }) =>
    events.flatMap(({ kind, id }) => (kind === 'start' ? { ...rest, id } : [])),
  );
  const latest = latestOf(starts);
  const missing = await withoutRun(latest, context);
  const newest = missing[0];
  const oldest = missing.at(-1);
  const [definition] = stored.versions(name);
  if (newest === undefined || oldest === undefined || definition === undefined) return [];
  const filter = {
    name,
    limit: MAX_RUNS_LISTED,
    createdFromMs: oldest.publishTimeMs - START_DELAY_MS,
    attributes: { [TRIGGER_TOPIC_SEARCH_ATTRIBUTE]: newest.topic },
  };
  const mapped = new Set(starts.map(({ id }) => id));
  const isAllMissing = missing.length === latest.length;
  const followsMissing = ({ createdMs }: WorkflowRecord): boolean =>
    missing.some(({ publishTimeMs }) =>
      isAllMissing ? createdMs >= publishTimeMs : Math.abs(createdMs - publishTimeMs) < START_DELAY_MS,
    );
  const orphans = (await stored.records.runs.listOutlines(filter)).filter(
    (run) => run.version === definition.options.version && !mapped.has(run.id) && followsMissing(run),
  );
  const example = orphans.at(-1);
  if (example === undefined) return [];
  // Signals go to the new ids, or else to the old ones, so either the waiting runs or the new runs miss them.
  const losesSignals =
    isAllMissing &&
    orphans.some(({ endedMs }) => endedMs === undefined) &&
    namesSentBy(definition.options.triggers).length > 0;
  const missed = definition.options.triggers?.some(({ kind }) => kind === 'signal') ? 'signals' : 'cancellations';
  const harm = losesSignals ? `runs would miss their ${missed}` : 'a repeated message would start a second run';
  return [
    {
      check,
      count: orphans.length,
      examples: shownIds(orphans, context),
      fix: FIX,
      ...(losesSignals ? { status: 'error', acceptName: context.acceptName } : { status: 'warning' }),
      identity: ['start ids', name, context.topic],
      message: `the start trigger of "${name}" would give ${missing.length} of ${pluralizeCount(latest.length, 'recent message')} on ${context.topic} a workflow id such as ${shown(newest.id, context)}, but their runs have ids such as ${shown(example.id, context)}, so ${harm}`,
    },
  ];
}

async function inputFindings(inputs: TriggerInputs, context: TriggerContext): Promise<RehearsalFinding[]> {
  const { workflow, topic, stored, fields, redact } = context;
  return (await inputs.findChanges(workflow, stored, fields)).map(({ text, ids }) => ({
    check,
    status: 'warning',
    count: ids.length,
    examples: ids.slice(0, MAX_EXAMPLES).map((id) => displayText(id, redact)),
    identity: ['start input', workflow, topic, text],
    message: `the start trigger of "${workflow}" would change the input for ${pluralizeCount(ids.length, 'recent message')} on ${topic} ${displayText(text, redact)}`,
    fix: 'keep the default or the "input" function, unless new runs should receive this value',
  }));
}

async function signalFindings(
  name: string,
  messages: readonly MappedMessage[],
  context: TriggerContext,
): Promise<RehearsalFinding[]> {
  const { receivers, workflow, topic } = context;
  const subject = `the trigger of signal ${JSON.stringify(name)} of "${workflow}"`;
  const receiverOf = (eventId: string): string | undefined =>
    receivers.get(storedEventId({ kind: 'signal', name, eventId }));
  const all = messages.map(({ signals, identity, publishTimeMs }) => {
    const own = signals.filter((each) => each.name === name);
    const receiver = [identity, ...own.map(({ eventId }) => eventId)].map(receiverOf).find((id) => id !== undefined);
    return { publishTimeMs, ids: own.map(({ id }) => id), receiver, isExact: receiverOf(identity) !== undefined };
  });
  const addressed = latestOf(
    all.flatMap(({ ids: [id], publishTimeMs }) => (id === undefined ? [] : { id, publishTimeMs })),
  );
  const findsNoRun = addressed.length > 0 && (await withoutRun(addressed, context)).length === addressed.length;
  // Different runs may receive the same custom event id.
  const known = latestOf(
    all.flatMap(({ receiver, ...rest }) => (receiver === undefined ? [] : { ...rest, id: receiver })),
  );
  const moved = known.filter(({ id, ids, isExact }) => !ids.includes(id) && (isExact || findsNoRun));
  const [newest] = moved;
  if (newest !== undefined) {
    const [target] = newest.ids;
    // Older messages may have been handled before an earlier deploy changed the function.
    const isCertain = newest === known[0] && target !== undefined;
    const fate = target === undefined ? 'is ignored' : `goes to ${shown(target, context)}`;
    return [
      {
        check,
        count: moved.length,
        examples: shownIds(moved, context),
        fix: FIX,
        ...(isCertain ? { status: 'error', acceptName: context.acceptName } : { status: 'warning' }),
        identity: ['signal ids', subject, topic],
        message: `${subject} would not send ${moved.length} of ${pluralizeCount(known.length, 'recent message')} on ${topic} to the workflow ids that received them, so waiting runs would miss their signals: the message for ${shown(newest.id, context)} ${fate}`,
      },
    ];
  }
  const prefix = storedEventId({ kind: 'signal', name, eventId: '' });
  const signalled = new Set([...receivers].flatMap(([eventId, id]) => (eventId.startsWith(prefix) ? id : [])));
  const repeated = addressed.filter(({ id }) => signalled.has(id));
  if (known.length > 0 || repeated.length === 0) return [];
  return [
    {
      check,
      status: 'warning',
      count: repeated.length,
      examples: shownIds(repeated, context),
      identity: ['event ids', subject, topic],
      message: `${subject} would give ${pluralizeCount(repeated.length, 'recent message')} on ${topic} event ids that their runs do not know, so a duplicate would signal a run again`,
      fix: 'keep the "eventId" function for this version, and change it in a new one',
    },
  ];
}

/** A history does not name the message that cancelled it, so the evidence is a run that was cancelled at that time. */
async function cancellationFindings(
  messages: readonly MappedMessage[],
  context: TriggerContext,
): Promise<RehearsalFinding[]> {
  const { workflow: name, stored, topic } = context;
  const addressed = latestOf(
    messages.flatMap(({ events, publishTimeMs }) =>
      events.flatMap(({ kind, id }) => (kind === 'cancel' ? { id, publishTimeMs } : [])),
    ),
  );
  const [newest] = addressed;
  if (newest === undefined || (await withoutRun(addressed, context)).length < addressed.length) return [];
  const filter = { name, status: 'cancelled', order: 'newest', limit: MAX_RUNS_LISTED } as const;
  const cancelled = (await stored.records.runs.listOutlines(filter)).filter(({ endedMs = Infinity }) =>
    addressed.some(({ publishTimeMs }) => Math.abs(endedMs - publishTimeMs) < START_DELAY_MS),
  );
  const [example] = cancelled;
  if (example === undefined) return [];
  return [
    {
      check,
      status: 'error',
      acceptName: context.acceptName,
      count: cancelled.length,
      examples: shownIds(cancelled, context),
      fix: FIX,
      identity: ['cancellation ids', name, topic],
      message: `the cancel trigger of "${name}" would give ${pluralizeCount(addressed.length, 'recent message')} on ${topic} a workflow id such as ${shown(newest.id, context)}, but the runs that were cancelled then have ids such as ${shown(example.id, context)}, so runs would miss their cancellations`,
    },
  ];
}

async function withoutRun<T extends { readonly id: string }>(
  items: readonly T[],
  { workflow: name, stored }: TriggerContext,
): Promise<T[]> {
  const exists = await Promise.all(items.map(({ id }) => isStored({ name, id }, stored)));
  return items.filter((_, index) => exists[index] !== true);
}

function shown(id: string, { redact }: TriggerContext): string {
  return JSON.stringify(displayText(id, redact));
}

function shownIds(items: readonly { readonly id: string }[], { redact }: TriggerContext): string[] {
  return items.slice(0, MAX_EXAMPLES).map(({ id }) => displayText(id, redact));
}
