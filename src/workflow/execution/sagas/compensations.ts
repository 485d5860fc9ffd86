// Decides what a rollback does next. It undoes completed steps and children in reverse order of completion, and asks an
// operator where it cannot know what is right: at an unknown effect, and at a child whose work nothing undoes.
import { DEFAULT_REDELIVERY_POLICY } from '../../../core/outcome/redelivery-policy.js';
import type { CommandEntry, RollbackQuestion } from '../../../core/formats/workflow-journal.js';
import type { RunningStep } from '../../define/step-options.js';
import { deepCopyData } from '../../define/plain-value.js';
import type { Command, CommandContext } from '../command.js';
import type { QuestionSpec, ResolvedCompensation, StepSpec, StepWork } from '../command-specs.js';
import type { CancellationScope } from '../cancellation-scope.js';
import type { ChildCommand } from '../commands/child.js';
import { isStep } from '../commands/step.js';
import {
  UnknownEffects,
  describeEnd,
  hasFailedOrTimedOut,
  isDecidedByOptions,
  type UnknownEnd,
} from './unknown-effects.js';

const QUESTION_STEP: StepSpec = { policy: DEFAULT_REDELIVERY_POLICY, timeoutMs: undefined, compensate: undefined };
const COMPLETED_CHILD_ERROR = { name: 'Error', message: 'a child has done work that nothing undoes' };
const UNREPORTED_CHILD_ERROR = {
  name: 'Error',
  message: 'a child was terminated or is still running, and may have done work that nothing undoes',
};

export interface CompensationsHost extends Pick<CommandContext, 'isSaga' | 'sagaRule' | 'doubtRule'> {
  readonly commands: readonly Command[];
  /** The commands of the journal that is replayed. */
  readonly recordedCommands: readonly CommandEntry[];
}

/** A compensation or a question, and the step or child that it is about. */
export interface RollbackWork {
  readonly subject: Command;
  readonly work: StepWork;
}

interface DoneWork {
  readonly command: Command;
  readonly value: unknown;
  /** Undefined for a child whose compensations are all inside it. */
  readonly compensate: ResolvedCompensation | undefined;
  /** The child was terminated or left running, so nobody knows what it has done. */
  readonly hasNoReport?: boolean;
  /** The number of the command that has asked about it. */
  askedAt?: number;
}

export class Compensations {
  readonly unknownEffects: UnknownEffects;
  readonly #host: CompensationsHost;
  /** In completion order. */
  readonly #done: DoneWork[] = [];

  constructor(host: CompensationsHost) {
    this.#host = host;
    this.unknownEffects = new UnknownEffects(host);
  }

  /** Whether work is done that no rollback has undone or asked about. @param scope @default the whole workflow */
  hasWorkLeftIn(scope?: CancellationScope): boolean {
    return this.#done.some((done) => this.#isLeft(done, scope));
  }

  /**
   * Call for work that has succeeded without passing the point of no return.
   * @param hasCompensations the command is a child whose own steps have `compensate`
   */
  add(command: Command, value: unknown, hasCompensations: boolean = false): void {
    const { compensate, word } = command;
    if (compensate !== undefined && compensate.neverRuns !== true) {
      this.#done.push({ command, value: deepCopyData(value), compensate });
    } else if (hasCompensations) this.addFailedChild(command);
    else if (word === 'impossible') this.unknownEffects.onFinishedBeforeDeclaration(command);
  }

  /** The child was terminated, or its parent has stopped waiting for it. */
  addChildWithoutReport(child: ChildCommand): void {
    const { isSaga, doubtRule, recordedCommands } = this.#host;
    // A deploy may have changed the child's options since the question.
    const wasAskedAbout = recordedCommands.some(({ question }) => question?.about === child.at);
    const needsAnswer = wasAskedAbout || (isSaga && child.isPartOfSaga);
    if (!needsAnswer || !doubtRule.adopt()) return;
    this.#done.push({ command: child, value: undefined, compensate: undefined, hasNoReport: true });
  }

  /** The child has failed, but has not undone the work of its own children. */
  addFailedChild(command: Command): void {
    this.#done.push({ command, value: undefined, compensate: undefined });
  }

  /**
   * Returns one compensation, or all questions of one kind, or nothing if the rollback is over.
   * @param scope @default the whole workflow
   */
  takeNext(scope?: CancellationScope): readonly RollbackWork[] {
    const { commands, recordedCommands } = this.#host;
    // A scope with nothing to undo must not take the recorded questions of a later rollback.
    if (scope !== undefined && !this.hasWorkLeftIn(scope)) return [];
    const isReplay = commands.length < recordedCommands.length;
    const questions = isReplay ? this.#takeRecordedQuestions(scope) : this.#takeNewQuestions(scope);
    if (questions.length > 0) return questions;
    const index = this.#done.findLastIndex((done) => done.compensate !== undefined && this.#isLeft(done, scope));
    const [done] = index < 0 ? [] : this.#done.splice(index, 1);
    if (done?.compensate === undefined) return [];
    const step = toCompensationStepSpec(done.compensate, done.value);
    return [{ subject: done.command, work: { command: 'compensate', step, undoes: done.command.at } }];
  }

  #takeNewQuestions(scope: CancellationScope | undefined): readonly RollbackWork[] {
    const next = this.#done.findLast((done) => this.#isLeft(done, scope));
    if (next === undefined) return [];
    const unknown = this.unknownEffects.findBlocking(next.command, scope);
    if (unknown.length === 0 && next.compensate !== undefined) return [];
    const { isSaga, sagaRule, doubtRule } = this.#host;
    // Release 2.0.0 can continue a saga that asks about a child with compensations, or about such steps.
    const rule = isSaga && unknown.every(hasFailedOrTimedOut) ? sagaRule : doubtRule;
    // An earlier turn may have been waiting for the shipment, before a deploy replaced its `compensate`. That turn has
    // recorded no compensation, so a question contradicts nothing.
    const mayHaveShipped = unknown.some(({ command }) => command.word === 'impossible');
    if (!rule.adopt() && !mayHaveShipped) return [];
    if (unknown.length > 0) return unknown.map((end) => this.#askAboutEffect(end));
    const children = this.#done.filter((done) => done.compensate === undefined && this.#isLeft(done, scope));
    return children.toReversed().map((child, offset) => this.#askAboutChild(child, offset));
  }

  /** The journal decides, because a deploy may have changed the options that led to a question. */
  #takeRecordedQuestions(scope: CancellationScope | undefined): readonly RollbackWork[] {
    const { commands, recordedCommands } = this.#host;
    const first = recordedCommands[commands.length];
    const questions: RollbackWork[] = [];
    for (;;) {
      const { question, turn } = recordedCommands[commands.length + questions.length] ?? {};
      if (question === undefined || turn !== first?.turn) return questions;
      const isInScope = scope?.contains(commands[question.about]?.scope) ?? true;
      const repeated = isInScope ? this.#askAgain(question, questions.length) : undefined;
      if (repeated === undefined) return questions;
      questions.push(repeated);
    }
  }

  #askAgain({ kind, about }: RollbackQuestion, offset: number): RollbackWork | undefined {
    if (kind === 'unknown-effect') {
      const end = this.unknownEffects.get(about);
      return end && this.#askAboutEffect(end);
    }
    const child = this.#done.find(({ command, askedAt }) => command.at === about && askedAt === undefined);
    return child && this.#askAboutChild(child, offset);
  }

  #askAboutEffect(end: UnknownEnd): RollbackWork {
    this.unknownEffects.onAsked(end);
    const isAnsweredByCode = isDecidedByOptions(end);
    return toQuestion(end.command, { kind: 'unknown-effect', ...describeEnd(end), isAnsweredByCode });
  }

  /** @param offset the position of the question among those that are issued together */
  #askAboutChild(child: DoneWork, offset: number): RollbackWork {
    child.askedAt = this.#host.commands.length + offset;
    const isAnsweredByCode = child.compensate !== undefined || child.command.word === 'unnecessary';
    const error = child.hasNoReport === true ? UNREPORTED_CHILD_ERROR : COMPLETED_CHILD_ERROR;
    return toQuestion(child.command, { kind: 'completed-child', error, isAnsweredByCode });
  }

  /** A child that has got its `compensate` since the question is undone in its turn, unless an operator was faster. */
  #isLeft({ command, compensate, askedAt }: DoneWork, scope?: CancellationScope): boolean {
    if (scope?.contains(command.scope) === false) return false;
    if (askedAt === undefined) return true;
    const question = this.#host.commands[askedAt];
    return compensate !== undefined && isStep(question) && !question.isDoneByHand;
  }
}

function toQuestion(subject: Command, question: Omit<QuestionSpec, 'about'>): RollbackWork {
  const about = subject.at;
  // The operator's answer takes the place of the child's compensation.
  const undoes = question.kind === 'completed-child' ? about : undefined;
  return { subject, work: { command: 'compensate', step: QUESTION_STEP, undoes, question: { ...question, about } } };
}

export function toCompensationStepSpec(compensate: ResolvedCompensation, value: unknown): StepSpec {
  const { policy, hasOwnLimit, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs, effects, limit } = compensate;
  const limits = { policy, hasOwnLimit, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs };
  const undo = { ...limits, effects, limit, compensate: undefined };
  if ('remote' in compensate) return { ...undo, remote: compensate.remote(value as never) };
  return { ...undo, run: (context: RunningStep) => compensate.run(deepCopyData(value) as never, context) };
}
