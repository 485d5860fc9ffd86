// The signals, updates and callback answers that a run has received, and that its retry or fork does not keep.
import type { KeptTurn } from '../../core/formats/workflow-journal.js';
import type { WorkflowEvent } from '../../ports/workflow/workflow-store.js';
import { fromStoredValue, toStoredValue } from '../define/plain-value.js';
import { createKeptSignalEvent } from '../storage/runs/kept-signals.js';
import { describeTurn } from '../execution/retries/kept-turns.js';
import type { RunTurn, RunTurns } from './run-turns.js';

export interface DroppedInputs {
  /** In the order in which the run received them. */
  readonly signals: readonly WorkflowEvent[];
  /** Descriptions of the updates and callbacks, which only their callers can send again. */
  readonly others: readonly string[];
  /** The names of the signals for which a wait timed out. */
  readonly timedOut: ReadonlySet<string | undefined>;
  /** The names of the signals that a `flow.onSignal` handler received. */
  readonly handled: ReadonlySet<string | undefined>;
}

export function findDroppedInputs({ received, inherited }: RunTurns, kept: readonly KeptTurn[]): DroppedInputs {
  const keptKeys = new Set(kept.map(({ key }) => key));
  const receivedKeys = new Set(received.map(({ turn }) => turn.key));
  const dropped = received.filter(({ turn }) => !keptKeys.has(turn.key));
  const turns = [
    ...dropped.map(({ turn }) => turn),
    ...inherited.filter(({ key }) => !receivedKeys.has(key) && !keptKeys.has(key)),
  ];
  return {
    signals: turns.flatMap(signalsOf),
    others: dropped.flatMap(describeOtherInput),
    timedOut: new Set(turns.filter(isTimeout).map(({ name }) => name)),
    handled: new Set(turns.filter(({ place }) => place === undefined).map(({ message }) => message?.name)),
  };
}

/** A signal keeps its id, so that the fork drops a copy that its sender repeats. Older journals have no ids. */
function signalsOf({ key, name = '', message, result }: KeptTurn): readonly WorkflowEvent[] {
  if (message?.kind === 'signal') {
    const event = createKeptSignalEvent(String(key), message.name, message.value);
    return [{ ...event, eventId: message.eventId ?? event.eventId }];
  }
  if (result?.kind !== 'completed' || result.eventIds === undefined) return [];
  const batch = fromStoredValue(result.value) as readonly unknown[];
  return result.eventIds.map((eventId, i) => ({
    kind: 'signal',
    name,
    eventId,
    payload: toStoredValue(batch[i], 'a signal'),
  }));
}

function describeOtherInput({ turn, command }: RunTurn): string | [] {
  if (turn.message?.kind === 'update') return describeTurn(turn);
  const isAnswer = command?.awaits === 'callback' && !isTimeout(turn);
  return isAnswer ? `callback ${JSON.stringify(command.name)}` : [];
}

function isTimeout({ result }: KeptTurn): boolean {
  return result?.kind === 'completed' && result.timedOut === true;
}
