// Shows workflow code its own time. `new Date()` can only be intercepted by replacing `Date`. Libraries such as TypeORM
// compare `Date` with a class that they kept when they were loaded, so the replacement exists only while a callback of
// workflow code runs. It is a plain value, because a getter that comes and goes slows every function that uses `Date`.
import type { GuardedRun } from '../../ports/workflow/nondeterminism-detector.js';
import type { StackBoundary } from './call-stack.js';
import { findCaller, findCallerLine } from './global-caller.js';

/** Reads the workflow's time for the caller of `boundary`. @returns undefined if that caller gets the system's time */
export function readWorkflowTime(run: GuardedRun | undefined, boundary: StackBoundary): number | undefined {
  if (run === undefined || findCaller(boundary) === 'exempt') return undefined;
  return run.readClock(() => findCallerLine(boundary));
}

export class WorkflowDate {
  readonly #currentRun: () => GuardedRun | undefined;
  #original: DateConstructor | undefined;
  #replacement: DateConstructor | undefined;
  #isInPlace = false;

  constructor(currentRun: () => GuardedRun | undefined) {
    this.#currentRun = currentRun;
  }

  /** Call whenever other code begins to run. Never throws, and leaves alone a `Date` that other code has replaced. */
  update(): void {
    const isWanted = this.#currentRun() !== undefined;
    if (isWanted === this.#isInPlace) return;
    this.#isInPlace = isWanted;
    if (!isWanted) return replaceDate(this.#replacement, this.#original);
    // Fake timers bring a `Date` of their own.
    if (Date !== this.#original && Date !== this.#replacement) {
      this.#original = Date;
      this.#replacement = createReplacement(Date, this.#currentRun);
    }
    replaceDate(this.#original, this.#replacement);
  }
}

function replaceDate(from: DateConstructor | undefined, to: DateConstructor | undefined): void {
  if (to === undefined) return;
  try {
    if (Date === from) globalThis.Date = to;
    if (to.prototype.constructor === from) to.prototype.constructor = to;
  } catch {
    // The process has frozen its globals, and an error in a promise hook would end it.
  }
}

function createReplacement(original: DateConstructor, currentRun: () => GuardedRun | undefined): DateConstructor {
  const construct = (target: DateConstructor, args: unknown[], newTarget: NewableFunction): object => {
    const ms = args.length === 0 ? readWorkflowTime(currentRun(), construct) : undefined;
    const type = Object.is(newTarget, replacement) ? target : newTarget;
    return Reflect.construct(target, ms === undefined ? args : [ms], type) as object;
  };
  const apply = (target: DateConstructor): string => {
    const ms = readWorkflowTime(currentRun(), apply);
    return ms === undefined ? target() : new target(ms).toString();
  };
  const replacement: DateConstructor = new Proxy(original, { construct, apply });
  return replacement;
}
