// Gives a retry or fork the turns that it keeps, in their original order. While one can be delivered, only a step that
// was compensated may run, when its turn comes. The failed operation therefore runs last, and code that depended on its
// failure never asks for the results that it had.
//
// A new result can send the code down another path. Turns that cannot be delivered then wait: a signal or update until
// the code can receive it, and a result until the code rejoins the earlier path. If it is not clear whether a request
// repeats finished work, the workflow blocks.
import {
  createNoteEntry,
  noteOf,
  type CommandAwaits,
  type EarlierCommand,
  type JournalEntry,
  type KeptTurn,
  type RunOrigin,
} from '../../../core/formats/workflow-journal.js';
import { describeCommand, type Command } from '../command.js';
import type { ChildWorkflowSpec } from '../command-specs.js';
import { ChildCommand } from '../commands/child.js';
import { StepCommand } from '../commands/step.js';
import { SleepCommand, SignalCommand } from '../commands/waits.js';
import type { EarlierChild, EarlierRun, EarlierRunHost } from './earlier-run.js';
import { shortHash } from '../../values/run-values.js';
import { startsTurn } from '../turns.js';
import { UndoneSteps } from './undone-steps.js';

type Request = Pick<EarlierCommand, 'command' | 'name'> & { readonly awaits: CommandAwaits };

interface Delivery {
  readonly turn: KeptTurn;
  /** Absent if a handler receives the turn's message. */
  readonly command?: Command | undefined;
}

/** Whether an entry gives the code what `turn` gave it, so that the code can be expected to do the same again. */
export function repeatsTurn(turn: KeptTurn, entry: JournalEntry, place: number | undefined): boolean {
  if (turn.message !== undefined) return turn.isAfterFailure !== true || turn.place === place;
  if (entry.kind !== 'completed' && entry.kind !== 'failed') return false;
  // Older journals, whose turns are counted, do not record that a scope had stopped a command.
  if (entry.isStopped === true) return turn.isStopped === true || turn.counted !== undefined;
  if (turn.isStopped === true) return false;
  if (turn.result === undefined) return entry.kind === 'completed';
  // A condition that the failure had made true can also become true once the failed operation succeeds.
  if (turn.isAfterFailure === true && entry.keptMs === undefined) return false;
  return entry.kind === turn.result.kind && isTimeout(entry) === isTimeout(turn.result);
}

export class KeptTurns implements EarlierRun {
  /** The kept turn that the code is repeating. */
  turn: KeptTurn | undefined;
  /** The patches that the earlier run had applied by this turn. */
  readonly patches: Set<string> = new Set();
  readonly undoneSteps: UndoneSteps;
  readonly #host: EarlierRunHost;
  /** By key, in order. */
  readonly #undelivered: Map<number, KeptTurn>;
  readonly #turnByPlace: Map<number, KeptTurn> = new Map();
  readonly #issuerByPlace: Map<number, KeptTurn> = new Map();
  readonly #commandByPlace: Map<number, Command> = new Map();
  readonly #runningPlaces: Set<number> = new Set();
  /** The commands of the current turn that the code has not issued yet. */
  #expected: EarlierCommand[] = [];
  /** The commands of earlier turns that the code did not issue. */
  #missed: EarlierCommand[] = [];
  /** Commands without a kept turn, which have yet to be compared with the work that the code has bypassed. */
  readonly #newCommands: Command[] = [];
  /** The last kept turn on the way to the current turn, and to each command. */
  #branch: KeptTurn | undefined;
  readonly #branchByCommand: Map<Command, KeptTurn | undefined> = new Map();
  readonly #turns: readonly KeptTurn[];
  /** Whether each tentative turn is kept, by key. */
  readonly #decisions: Map<number, boolean> = new Map();
  /** An operation that failed in the earlier run has a new result, so the code may now be reacting to that. */
  #hasRetried = false;
  #certainTurnsLeft: number;
  #hasNewResult = false;
  #hasNewFailure = false;
  #hasLeftPath = false;
  /** A branch that outlived the failure has changed path, so the failure does not explain why its work is unused. */
  #hasStrayed = false;

  constructor({ turns = [], certain }: RunOrigin, host: EarlierRunHost) {
    const [start, ...rest] = turns;
    this.#host = host;
    this.undoneSteps = new UndoneSteps(host);
    this.#turns = turns;
    this.#branch = start;
    this.#undelivered = new Map(rest.map((turn) => [turn.key, turn]));
    this.#certainTurnsLeft = certain - 1;
    for (const turn of turns) {
      if (turn.place !== undefined) this.#turnByPlace.set(turn.place, turn);
      for (const { place, wasRunning } of turn.commands) {
        this.#issuerByPlace.set(place, turn);
        if (wasRunning === true) this.#runningPlaces.add(place);
      }
    }
    this.#beginTurn(start);
  }

  get isActive(): boolean {
    return this.#certainTurnsLeft > 0 || this.#nextDelivery() !== undefined;
  }

  get current(): Command | undefined {
    return this.#nextDelivery()?.command;
  }

  /** The signals, updates and completed work of the earlier run that the code has not received. */
  get unused(): readonly KeptTurn[] {
    return [...this.#undelivered.values()].filter((turn) => turn.message !== undefined || this.#isOwed(turn));
  }

  /** The next turn to deliver, if it is tentative and `decide` has not been called for it. */
  get undecided(): KeptTurn | undefined {
    const turn = this.#nextDelivery()?.turn;
    return turn?.isTentative === true && !this.#decisions.has(turn.key) ? turn : undefined;
  }

  decide({ key }: KeptTurn, isKept: boolean): void {
    this.#decisions.set(key, isKept);
  }

  issued(command: Command): void {
    const { kind, name, awaits } = command;
    if (command instanceof ChildCommand) command.isStartDeferred = this.#undelivered.size > 0;
    this.undoneSteps.issued(command);
    if (command instanceof StepCommand && command.isUnscopedCompensation) return;
    if (this.#undelivered.size > 0) this.#branchByCommand.set(command, this.#branch);
    const candidates = this.#findEarlier({ command: kind, name, awaits });
    this.#match(command, candidates);
    if (this.#undelivered.size === 0 || this.#turnByPlace.has(command.place ?? NaN)) return;
    // A publish is sent at once. Other work waits until the remaining turns have found their commands.
    if (kind !== 'publish') this.#newCommands.push(command);
    else if (!this.undoneSteps.blockBeforePublish(command)) this.#blockIfRepeated(command);
  }

  applied(entry: JournalEntry): void {
    if (noteOf(entry)?.kind === 'new-path') this.#hasLeftPath = true;
    if (!startsTurn(entry)) return;
    if (entry.kind === 'cancelled') {
      this.#undelivered.clear();
      this.#certainTurnsLeft = 0;
      this.#expected = [];
      this.#missed = [];
    }
    this.#receive(entry, 'at' in entry ? this.#host.commands[entry.at] : undefined);
  }

  nextEntry(atMs: number): JournalEntry | undefined {
    // A compensation with a kept result receives it in its turn.
    const spent = this.undoneSteps
      .spentCompensations()
      .find((command) => this.#undeliveredTurnOf(command)?.result === undefined);
    return spent === undefined ? this.#nextKeptEntry(atMs) : { kind: 'completed', at: spent.at, atMs };
  }

  #nextKeptEntry(atMs: number): JournalEntry | undefined {
    const [first] = this.#undelivered.values();
    if (first === undefined) return undefined;
    const next = this.#nextDelivery();
    if (next?.turn !== first && this.#certainTurnsLeft > 0) {
      this.#host.block(describeUnrequestedTurn(first));
      return undefined;
    }
    if (next === undefined) {
      if (this.#host.acceptsUpdates && this.undoneSteps.blockBeforeNewWork()) return undefined;
      const newCommands = this.#newCommands.splice(0);
      if (newCommands.some((command) => this.#blockIfRepeated(command))) return undefined;
    }
    if (next?.turn !== first && !this.#hasLeftPath) return createNoteEntry({ kind: 'new-path' }, atMs);
    return next && entryFor(next, atMs);
  }

  resultOfPublish(command: Command, atMs: number): JournalEntry | undefined {
    const turn = command.kind === 'publish' ? this.#undeliveredTurnOf(command) : undefined;
    return turn && entryFor({ turn, command }, atMs);
  }

  wasRunning(command: Command): boolean {
    if (this.#undeliveredTurnOf(command) !== undefined) return true;
    const { place, attempts } = command;
    return place !== undefined && attempts === 0 && this.#undelivered.size > 0 && this.#runningPlaces.has(place);
  }

  owesResult(command: Command): boolean {
    const turn = this.#undeliveredTurnOf(command);
    if (turn?.result === undefined || turn.isTentative === true) return false;
    return this.#certainTurnsLeft > 0 || (hasEffect(turn) && command.compensate !== undefined);
  }

  earlierChild(name: string, awaits: ChildWorkflowSpec['awaits']): EarlierChild | undefined {
    const [earlier] = this.#findEarlier({ command: 'child', name, awaits });
    if (earlier?.child === undefined) return undefined;
    const { child: id, inputHash } = earlier;
    // Older journals have no hash. Their input is the same as long as the code has received only kept results.
    if (inputHash === undefined) return { id, hasInput: () => (this.#hasNewResult ? undefined : true) };
    return { id, hasInput: (input) => shortHash(input) === inputHash };
  }

  #match(command: Command, [earlier, ...others]: readonly EarlierCommand[]): void {
    if (earlier === undefined) {
      this.#hasStrayed ||= this.turn?.isAfterFailure === true && this.#hasNewResult && this.#expected.length > 0;
      return;
    }
    const index = this.#expected.indexOf(earlier);
    const doubt = index < 0 ? this.#doubtAbout(earlier, others) : undefined;
    if (doubt !== undefined) return this.#blockOnDoubt(doubt, command);
    command.place = earlier.place;
    if (index >= 0 || others.length === 0) command.keptKey = earlier.keptKey;
    if (index >= 0) resumeFrom(earlier, command);
    if (command instanceof StepCommand && others.length === 0) command.expectEarlierEffects(earlier.effects);
    this.#commandByPlace.set(earlier.place, command);
    if (index >= 0) this.#expected.splice(index, 1);
    else this.#rejoinAt(earlier.place);
  }

  /** Says why a name is not enough to give a request the result of a bypassed command. */
  #doubtAbout(earlier: EarlierCommand, others: readonly EarlierCommand[]): string | undefined {
    if (![earlier, ...others].some(({ place }) => hasEffect(this.#turnByPlace.get(place)))) return undefined;
    if (others.length > 0) return 'several results';
    if (this.#host.hasDrawnInTurn) return 'a result from other random values';
    // The request may be a cleanup that has the name of normal work.
    if (this.#hasNewFailure) return 'a result from a path without this failure';
    return this.#isInReach(earlier) ? undefined : 'a result from another branch';
  }

  /** Whether the current branch left the path to a command, or may have joined the branch that waited for it. */
  #isInReach({ place }: EarlierCommand): boolean {
    const fork = this.#issuerByPlace.get(this.#pathTo(place).at(-1) ?? place);
    if (fork === undefined || fork === this.#branch) return true;
    const isEarlier = this.#branch === undefined || this.#turns.indexOf(this.#branch) < this.#turns.indexOf(fork);
    return isEarlier && !isRerun(fork);
  }

  /** @returns whether a command that is about to run may repeat finished work */
  #blockIfRepeated(command: Command): boolean {
    const { kind, name, state, attempts, stopReason } = command;
    if (state !== 'open' || attempts > 0 || stopReason !== undefined) return false;
    const isRepeated = [...this.#undelivered.values()].some(
      (turn) =>
        turn.command === kind && turn.name === name && this.#isOwed(turn) && !this.#commandByPlace.has(turn.key),
    );
    if (isRepeated) this.#blockOnDoubt('an unused result', command);
    return isRepeated;
  }

  #blockOnDoubt(doubt: string, command: Command): void {
    this.#host.block(
      `the code took another path than the earlier run, which has ${doubt} for ${describeCommand(command)}; terminate the workflow, and retry it with "from" to repeat that work`,
    );
  }

  /** Whether a turn contains finished work that was no reaction to the failure. */
  #isOwed(turn: KeptTurn): boolean {
    return hasEffect(turn) && (turn.isAfterFailure !== true || this.#hasStrayed);
  }

  #receive(entry: JournalEntry, command: Command | undefined): void {
    const place = command?.place;
    const turn = this.#takeTurn(entry, place);
    if (turn !== undefined && command !== undefined) this.undoneSteps.received(turn, command);
    this.#branch = turn ?? (command && this.#branchByCommand.get(command));
    this.#hasNewResult ||= (turn?.result ?? turn?.message) === undefined;
    if (turn === undefined || !repeatsTurn(turn, entry, place)) return this.#beginNewTurn(entry, turn, place);
    this.#beginTurn(turn);
    // Another wait or a handler has received the signal.
    if (turn.place !== undefined && turn.place !== place) this.#rejoinAt(turn.place);
  }

  /** @param replaced the kept turn of the entry's command */
  #beginNewTurn(entry: JournalEntry, replaced: KeptTurn | undefined, place: number | undefined): void {
    this.#certainTurnsLeft = 0;
    if (place !== undefined && entry.kind !== 'attempt-failed') {
      this.#hasRetried ||= replaced === undefined || replaced.isTentative === true;
    }
    if (entry.kind === 'failed') {
      this.#hasNewFailure = true;
      this.#hasStrayed ||= replaced?.isAfterFailure === true && isRerun(replaced);
    }
    this.#beginTurn(undefined);
  }

  /** @param place the place of the entry's command */
  #takeTurn(entry: JournalEntry, place: number | undefined): KeptTurn | undefined {
    const key = ('place' in entry ? entry.place : undefined) ?? place;
    const turn = key === undefined || entry.kind === 'attempt-failed' ? undefined : this.#undelivered.get(key);
    if (turn === undefined) return undefined;
    this.#undelivered.delete(turn.key);
    this.#certainTurnsLeft -= 1;
    return turn;
  }

  #beginTurn(turn: KeptTurn | undefined): void {
    if (this.turn?.isAfterFailure !== true) for (const command of this.#expected) this.#missed.push(command);
    this.turn = turn;
    this.#expected = turn?.commands.filter(({ place }) => !this.#commandByPlace.has(place)) ?? [];
    for (const name of turn?.patches ?? []) this.patches.add(name);
  }

  /** Returns the earlier command that a request repeats, or else the candidates on the path that the code has left. */
  #findEarlier(request: Request): readonly EarlierCommand[] {
    const isRequested = ({ command, name, awaits }: EarlierCommand): boolean =>
      command === request.command &&
      name === request.name &&
      (awaits === request.awaits || (command !== 'child' && (awaits ?? request.awaits) === 'condition'));
    const expected = this.#expected.find(isRequested);
    if (expected !== undefined) return [expected];
    return this.#certainTurnsLeft > 0 ? [] : this.#bypassedCommands().filter(isRequested);
  }

  /** The commands from before the failure that the code can no longer reach by repeating turns. */
  #bypassedCommands(): readonly EarlierCommand[] {
    const roots = this.turn?.isAfterFailure === true ? this.#missed : [...this.#missed, ...this.#expected];
    const bypassed = new Map(roots.map((command) => [command.place, command]));
    for (const { place, commands, isAfterFailure } of this.#undelivered.values()) {
      if (place === undefined || isAfterFailure === true) continue;
      const isDropped = (this.#commandByPlace.get(place)?.state ?? 'open') !== 'open';
      if (isDropped || (bypassed.has(place) && !this.#commandByPlace.has(place))) {
        for (const command of commands) bypassed.set(command.place, command);
      }
    }
    return [...bypassed.values()].filter(({ place }) => !this.#commandByPlace.has(place));
  }

  /** The commands that led to `place` are now behind the code, so later requests must not receive their results. */
  #rejoinAt(place: number): void {
    const passed = this.#pathTo(place);
    const siblings = passed.slice(0, -1).flatMap((each) => this.#issuerByPlace.get(each)?.commands ?? []);
    const isAhead = (command: EarlierCommand): boolean => !passed.includes(command.place);
    this.#missed = [...this.#missed, ...siblings].filter(isAhead);
    this.#expected = this.#expected.filter(isAhead);
  }

  /** Returns `place`, and then the places of the undelivered turns that led to it. */
  #pathTo(place: number): readonly number[] {
    const path = new Set([place]);
    for (const each of path) {
      const issuer = this.#issuerByPlace.get(each);
      if (issuer?.place !== undefined && this.#undelivered.has(issuer.key)) path.add(issuer.place);
    }
    return [...path];
  }

  #nextDelivery(): Delivery | undefined {
    for (const turn of this.#undelivered.values()) {
      const delivery = this.#deliveryOf(turn);
      if (delivery !== undefined) return delivery;
    }
    return undefined;
  }

  #deliveryOf(turn: KeptTurn): Delivery | undefined {
    const { place, result } = turn;
    const command = place === undefined ? undefined : this.#commandByPlace.get(place);
    if (command?.state === 'open') {
      if (turn.isTentative === true && this.#runsAgain(turn, command)) return undefined;
      const needsCondition = this.#certainTurnsLeft <= 0 && result !== undefined && !isTimeout(result);
      return needsCondition && !isConditionMet(command) ? undefined : { turn, command };
    }
    return this.#deliveryOfMessage(turn);
  }

  #runsAgain({ key }: KeptTurn, { attempts }: Command): boolean {
    return this.#decisions.get(key) === false || this.#hasRetried || attempts > 0;
  }

  #deliveryOfMessage(turn: KeptTurn): Delivery | undefined {
    const { place, message } = turn;
    if (message === undefined) return undefined;
    const toHandler = this.#host.acceptsUpdates && this.#host.hasHandler(message) ? { turn } : undefined;
    if (message.kind === 'update' || (toHandler !== undefined && place === undefined)) return toHandler;
    const wait = this.#host.signalWait(message.name);
    return wait !== undefined && this.#undeliveredTurnOf(wait) === undefined ? { turn, command: wait } : toHandler;
  }

  #undeliveredTurnOf({ place }: Command): KeptTurn | undefined {
    const turn = place === undefined ? undefined : this.#turnByPlace.get(place);
    return turn && this.#undelivered.get(turn.key);
  }
}

/** Formats a turn's event for messages, for example `step "charge"`. */
export function describeTurn({ message, command = 'step', name = '' }: KeptTurn): string {
  return message === undefined
    ? describeCommand({ kind: command, name })
    : `${message.kind} ${JSON.stringify(message.name)}`;
}

function entryFor({ turn: { key, result, message }, command }: Delivery, atMs: number): JournalEntry | undefined {
  if (command === undefined) return message && { ...createNoteEntry(message, atMs), place: key };
  if (message === undefined) return result && { ...result, at: command.at, atMs };
  const { value, parsed, keptMs } = message;
  const payload = {
    ...('eventId' in message && { eventId: message.eventId }),
    ...(value !== undefined && { value }),
    ...(parsed && { parsed }),
  };
  return { kind: 'completed', at: command.at, atMs, keptMs, place: key, ...payload };
}

/** Whether the turn's command was compensated, and runs again. */
export function isRerun({ place, result, message }: KeptTurn): boolean {
  return place !== undefined && result === undefined && message === undefined;
}

/** A run that was stopped while it was delayed or queued has a first turn too, but its code never began. */
export function wasRunBefore(turn: KeptTurn): boolean {
  return turn.result !== undefined || turn.message !== undefined || (!isRerun(turn) && turn.commands.length > 0);
}

export function hasEffect(turn: KeptTurn | undefined): boolean {
  const isWork = turn?.command === 'step' || turn?.command === 'child' || turn?.command === 'publish';
  return isWork && turn.result?.kind === 'completed' && turn.isUndone !== true;
}

function describeUnrequestedTurn(turn: KeptTurn): string {
  const text = `the earlier run has ${turn.message?.kind === 'update' ? '' : 'a result for '}${describeTurn(turn)}, but the code did not request it; guard the change with flow.patched(), or, if that patch was retired, deploy it again, then terminate the workflow and retry it`;
  const alternative = 'If that work ran in a "catch" or "finally" block, add no patch before you terminate and retry';
  return turn.mayBeCleanup === true ? `${text}. ${alternative}` : text;
}

function isTimeout(entry: JournalEntry): boolean {
  return entry.kind === 'completed' && entry.timedOut === true;
}

function isConditionMet(command: Command): boolean {
  try {
    return !(command instanceof SignalCommand) || (command.work.condition?.() ?? true);
  } catch {
    // The worker evaluates the condition again, and blocks the workflow.
    return false;
  }
}

/** A command that is repeated in its own turn goes on from where the earlier run has left it. */
function resumeFrom(earlier: EarlierCommand, command: Command): void {
  if (command instanceof StepCommand) command.keepProgress(earlier.progress);
  if (command instanceof SleepCommand) command.keptDueMs = earlier.movedToMs;
}
