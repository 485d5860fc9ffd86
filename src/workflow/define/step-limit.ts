// Declares a limit that steps share across runs, workflow types and workers.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import { checkLimit, isLimited, type WorkflowLimit } from './limit-options.js';

const MAX_NAME_LENGTH = 256;

export interface StepLimitOptions {
  /** The maximum number of attempts that run at once. @default unlimited */
  readonly concurrency?: number | undefined;
  /** At most `limit` attempts begin in any period of `perMs`. @default unlimited */
  readonly rate?: { readonly limit: number; readonly perMs: number } | undefined;
}

/** The value of a step's `limit` option. Create it with `stepLimit`. */
export interface StepLimit extends StepLimitOptions {
  readonly name: string;
  /** Set by `forKey`. */
  readonly key: string | undefined;
  /**
   * The same limit, counted separately for one key, such as a merchant.
   * @throws ConfigurationError if the key is not a string
   */
  forKey(key: string): StepLimit;
}

class DeclaredStepLimit implements StepLimit {
  readonly name: string;
  readonly key: string | undefined;
  readonly concurrency: WorkflowLimit['concurrency'];
  readonly rate: WorkflowLimit['rate'];

  constructor(name: string, key: string | undefined, { concurrency, rate }: WorkflowLimit) {
    this.name = name;
    this.key = key;
    this.concurrency = concurrency;
    this.rate = rate && Object.freeze({ ...rate });
    Object.freeze(this);
  }

  forKey(key: string): StepLimit {
    const check = new OptionChecker(`step limit ${JSON.stringify(this.name)}`);
    if (typeof key !== 'string') check.problem(`"forKey" needs a string, got ${describeValue(key)}`);
    check.throwIfAny();
    return new DeclaredStepLimit(this.name, key, this);
  }
}

/**
 * Declares a limit for the `limit` option of steps. It counts the attempts of all steps that use a limit of this name,
 * in all workflows and workers that share the store.
 * @throws ConfigurationError
 */
export function stepLimit(name: string, options: StepLimitOptions): StepLimit {
  const check = new OptionChecker(`step limit ${describeValue(name)}`);
  if (typeof name !== 'string' || name === '' || name.length > MAX_NAME_LENGTH) {
    check.problem(`the name must be a string of 1 to ${MAX_NAME_LENGTH} characters`);
  }
  if (check.object('options', options, '{ concurrency, rate }')) {
    checkLimit(options, '', [], check);
    if (!isLimited(options)) check.problem('it needs "concurrency" or "rate"');
  }
  check.throwIfAny();
  return new DeclaredStepLimit(name, undefined, options);
}

export function checkStepLimit(option: string, given: unknown, check: OptionChecker): void {
  if (given === undefined || given instanceof DeclaredStepLimit) return;
  check.problem(`"${option}" must come from stepLimit(), got ${describeValue(given)}`);
}
