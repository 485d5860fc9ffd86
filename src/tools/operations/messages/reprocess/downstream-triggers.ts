// Follows the outputs of a replayed handler to the triggers that read them. A worker ignores the start of an existing
// workflow, so a corrected output alone corrects no workflow.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { MESSAGE_ID_PROPERTY } from '../../../../core/message/id-properties.js';
import { keyAsString } from '../../../../core/message/message-key.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { subscribesTo } from '../../../../core/message/topic-pattern.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { allowsReuse } from '../../../../workflow/define/id-reuse-policy.js';
import type { StartEvent } from '../../../../workflow/events/event-message.js';
import { anyVersionPermitsIdReuse, idReuseOf } from '../../../../workflow/intake/id-reuse/id-reuse.js';
import { hasEnded } from '../../../../core/formats/workflow-journal.js';
import type { Inspection } from '../inspection.js';
import { readRange } from '../topic-range.js';
import type { ReplayOptions } from '../types.js';
import { findInputChanges } from './input-changes.js';
import { selectedKeysOf } from './message-selector.js';
import { isStartedBy, type Trigger } from './triggers.js';
import { WorkflowTally, signalNamesIn, type StartEffect } from './workflow-tally.js';

interface OutputCounts {
  outputs: number;
  /** The starts that were ignored by a run with another input. */
  outdated: number;
  /** Those of them whose run has not ended. */
  unfinished: number;
  /** The keys of the outputs. Set if the replay selects keys, and its outputs have no more keys than it selects. */
  keys?: readonly string[] | undefined;
}

export class DownstreamTriggers {
  /** Undefined until an output is found on the topic of a trigger. */
  tally: WorkflowTally | undefined;
  readonly #plan: HandlerPlan;
  readonly #triggers: readonly Trigger[];
  readonly #options: ReplayOptions;
  readonly #inspection: Inspection;
  readonly #suffix: string;
  readonly #beganMs: number;

  /** Create it before the handler runs. @param suffix ends the ids of the outputs of a replay with `again` */
  constructor(all: readonly Trigger[], options: ReplayOptions, suffix: string, inspection: Inspection) {
    this.#plan = inspection.planOf(options.handler);
    this.#triggers = findDownstream(this.#plan, all, inspection.start.plans);
    this.#options = options;
    this.#inspection = inspection;
    this.#suffix = options.again === true ? suffix : '';
    this.#beganMs = inspection.clock.now();
  }

  /** Names the triggers, for a dry run. */
  describe(): void {
    for (const trigger of this.#triggers) this.#describe(trigger);
  }

  /** Counts what the outputs did. @returns the replays that correct the workflows @throws store errors */
  async report(): Promise<ReplayOptions[]> {
    const { since, from, replayId } = this.#options;
    const next: ReplayOptions[] = [];
    for (const trigger of this.#triggers) {
      const { outputs, outdated, unfinished, keys } = await this.#countOutputs(trigger);
      // An outbox or another handler publishes later, and an earlier part of this replay has published before.
      const isPartial = outputs === 0 || from !== undefined || this.#inspection.start.options.outbox !== undefined;
      if (isPartial || !trigger.canStart || anyVersionPermitsIdReuse(trigger.versions)) this.#describe(trigger);
      if (isPartial && trigger.canStart) {
        this.#inspection.note(
          `Not every start of ${trigger.workflow} may be counted. A dry run of the replay to its trigger counts them.`,
        );
      }
      if (outdated > 0) {
        this.#inspection.note(
          `The workflows are not corrected yet: the trigger "${trigger.label}" ignores ${pluralizeCount(outdated, 'start')} whose run exists with another input.`,
        );
      }
      const mayHaveStarts = isPartial && trigger.canStart && (outputs > 0 || this.#plan.publishes !== undefined);
      if (outdated > 0 || mayHaveStarts) {
        next.push({
          handler: trigger.plan.name,
          since,
          keys: keysToReplay(keys, isPartial, selectedKeysOf(this.#options)),
          again: true,
          newest: true,
          replace: unfinished > 0,
          replayId,
        });
      }
    }
    return next;
  }

  #describe({ label, plan, canStart, canCancel, signalNames, versions }: Trigger): void {
    const { name, publishes } = this.#plan;
    const isAgain = this.#options.again === true;
    const sentences = [
      `${name} ${publishes === undefined ? 'declares no "publishes", and may feed' : 'feeds'} the trigger "${label}" (${plan.name}).`,
      canStart &&
        (isAgain && anyVersionPermitsIdReuse(versions)
          ? 'Because of "idReuse", each output can replace an ended run, even a correct one.'
          : 'Existing workflows keep their old input until you replay to that trigger too.'),
      isAgain && signalNames.length > 0 && 'Its workflows can receive each output as a further signal.',
      canCancel && 'Each output can cancel a workflow.',
    ];
    this.#inspection.note(sentences.filter(Boolean).join(' '));
  }

  async #countOutputs(trigger: Trigger): Promise<OutputCounts> {
    const counts: OutputCounts = { outputs: 0, outdated: 0, unfinished: 0 };
    for await (const message of this.#outputsFor(trigger)) {
      counts.keys = keysAfter(counts, message, selectedKeysOf(this.#options));
      counts.outputs += 1;
      for (const start of (await trigger.eventsOf(message)) ?? []) {
        if (start.kind !== 'start') continue;
        const history = await trigger.historyOf(start.id);
        const effect = history === undefined ? 'started' : this.#effectOn(history.record, start, trigger);
        const signals = history && signalNamesIn(history);
        (this.tally ??= new WorkflowTally()).add(effect, history?.record, signals);
        if (history === undefined || effect !== 'ignored') continue;
        if ((await findInputChanges(history.record, start, trigger.versions))?.length === 0) continue;
        counts.outdated += 1;
        if (!hasEnded(history.record.status)) counts.unfinished += 1;
      }
    }
    return counts;
  }

  /** The answer is the same whether or not a worker has handled the start yet. */
  #effectOn(record: WorkflowRecord, start: StartEvent, { versions }: Trigger): StartEffect {
    if (!isStartedBy(record, start)) {
      return this.#options.again === true && allowsReuse(idReuseOf({ record }, versions), record.status)
        ? 'replaced'
        : 'ignored';
    }
    if (this.#options.again !== true && record.createdMs < this.#beganMs) return 'ignored';
    return record.runOffset === undefined ? 'started' : 'replaced';
  }

  async *#outputsFor({ plan }: Trigger): AsyncGenerator<ReceivedMessage> {
    const inspection = this.#inspection;
    for (const partition of await inspection.partitionsOf(plan.spec)) {
      for await (const message of readRange(partition, { sinceMs: this.#beganMs, untilMs: Infinity }, inspection)) {
        const id = message.properties[MESSAGE_ID_PROPERTY] ?? '';
        if (id.includes(`/${this.#plan.name}/`) && id.endsWith(this.#suffix)) yield message;
      }
    }
  }
}

function keysAfter(
  { outputs, keys }: OutputCounts,
  next: ReceivedMessage,
  selected: readonly string[] = [],
): OutputCounts['keys'] {
  const key = keyAsString(next.key);
  const earlier = outputs === 0 ? [] : keys;
  if (!key || earlier === undefined) return undefined;
  if (earlier.includes(key)) return earlier;
  return earlier.length < selected.length ? [...earlier, key] : undefined;
}

/** A partial count misses the outputs of some selected keys. Their keys are known only if the handler keeps each key. */
function keysToReplay(
  counted: OutputCounts['keys'],
  isPartial: boolean,
  selected: readonly string[] = [],
): OutputCounts['keys'] {
  if (!isPartial || counted === undefined || selected.length === 1) return counted;
  return counted.every((key) => selected.includes(key)) ? selected : undefined;
}

/** Follows `publishes` through other handlers. Without that option, a handler may feed any topic but its source. */
function findDownstream(origin: HandlerPlan, triggers: readonly Trigger[], plans: readonly HandlerPlan[]): Trigger[] {
  if (origin.publishes === undefined) {
    return triggers.filter(({ plan }) => !plan.spec.topics.some((topic) => subscribesTo(origin.spec, topic)));
  }
  const reached = new Set([origin]);
  for (const { publishes = [] } of reached) {
    for (const topic of publishes) for (const plan of plans) if (subscribesTo(plan.spec, topic)) reached.add(plan);
  }
  return triggers.filter(({ plan }) => reached.has(plan));
}
