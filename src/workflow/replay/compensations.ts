// Decides what a rollback does next. It undoes completed steps and children in reverse order of completion, and asks an
// operator where it cannot know what is right: at an unknown effect, and at a child whose work nothing undoes.
import { DEFAULT_REDELIVERY_POLICY } from '../../core/outcome/redelivery-policy.js';
import type { CommandEntry, RollbackQuestion } from '../../core/records/workflow-journal.js';
import type { RunningStep } from '../define/step-options.js';
import { deepCopyData } from '../define/plain-value.js';
import type { Command, CommandContext } from './command.js';
import type { QuestionSpec, ResolvedCompensation, StepSpec, StepWork } from './command-specs.js';
import type { CancellationScope } from './cancellation-scope.js';
import { isStep } from './commands/step.js';
import { UnknownEffects, isDecidedByOptions, type UnknownEnd } from './unknown-effects.js';

const QUESTION_STEP: StepSpec = { policy: DEFAULT_REDELIVERY_POLICY, timeoutMs: undefined, compensate: undefined };
const COMPLETED_CHILD_ERROR = { name: 'Error', message: 'a child has done work that nothing undoes' };

export interface CompensationsHost extends Pick<CommandContext, 'isSaga' | 'sagaRule'> {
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

  /** Whether the run has done work that no rollback has undone or asked about. */
  get hasWorkLeft(): boolean {
    return this.#done.some((done) => this.#isLeft(done));
  }

  /** @param hasCompensations the command is a child whose own steps have `compensate` */
  add(command: Command, value: unknown, hasCompensations: boolean = false): void {
    const { compensate } = command;
    if (compensate !== undefined) this.#done.push({ command, value: deepCopyData(value), compensate });
    else if (hasCompensations) this.#done.push({ command, value: undefined, compensate });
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
    const { isSaga, sagaRule } = this.#host;
    const next = isSaga ? this.#done.findLast((done) => this.#isLeft(done, scope)) : undefined;
    if (next === undefined) return [];
    const unknown = this.unknownEffects.findBlocking(next.command, scope);
    if ((unknown.length === 0 && next.compensate !== undefined) || !sagaRule.adopt()) return [];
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
    const { command, effect, error } = end;
    this.unknownEffects.onAsked(end);
    return toQuestion(command, { kind: 'unknown-effect', effect, error, isAnsweredByCode: isDecidedByOptions(end) });
  }

  /** @param offset the position of the question among those that are issued together */
  #askAboutChild(child: DoneWork, offset: number): RollbackWork {
    child.askedAt = this.#host.commands.length + offset;
    const isAnsweredByCode = child.compensate !== undefined;
    return toQuestion(child.command, { kind: 'completed-child', error: COMPLETED_CHILD_ERROR, isAnsweredByCode });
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
  const { policy, hasOwnLimit, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs, effects } = compensate;
  const limits = { policy, hasOwnLimit, timeoutMs, heartbeatTimeoutMs, minDefaultTimeoutMs };
  const undo = { ...limits, effects, compensate: undefined };
  if ('remote' in compensate) return { ...undo, remote: compensate.remote(value as never) };
  return { ...undo, run: (context: RunningStep) => compensate.run(deepCopyData(value) as never, context) };
}
