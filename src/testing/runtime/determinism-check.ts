// Shows a test the non-deterministic calls of its workflows: as a process warning, or in a strict test as a failure.
// It also fails a test for a changed step result.
import { subcodeOf } from '../../core/base/error-subcodes.js';
import { toError } from '../../core/base/errors.js';
import type { PulseworkConfig } from '../../operations/config.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import { systemGlobalGuard } from '../../system/global-guard.js';
import { warnVisibly } from '../../system/process-warning.js';
import {
  DETERMINISM_GUARD_TEST_HOOK,
  FLOW_TEST_HOOK,
  REPLAY_AFTER_STEP_TEST_HOOK,
  type WrapFlow,
} from '../../workflow/base/workflows-options.js';
import { NONDETERMINISM_WARNING } from '../../workflow/define/determinism.js';
import { NonFlowAwaitError, WorkflowError } from '../../workflow/define/workflow-errors.js';
import { StepResults, type StepResultsFile } from '../step-results/step-results.js';

/** Only the guard of a test kit blocks the calls in a constructor or a field initialiser. */
const TEST_GUARD = { [DETERMINISM_GUARD_TEST_HOOK]: systemGlobalGuard };
const STRICT_WORKFLOWS = { determinismGuard: 'block', [REPLAY_AFTER_STEP_TEST_HOOK]: true } as const;

export class DeterminismCheck {
  readonly #kitName: string;
  readonly #warnings = new Set<string>();
  /** The workers of a test share one for each value of the option. */
  readonly #stepResults = new Map<string, StepResults>();
  #failure: Error | undefined;

  constructor(kitName: string) {
    this.#kitName = kitName;
  }

  /** Without `isStrict`, a config that sets `determinismGuard` is left as it is. */
  adapt<Config extends PulseworkConfig>(given: Config, isStrict: boolean, stepResults?: StepResultsFile): Config {
    const config = stepResults === undefined ? given : this.#withStepResults(given, stepResults);
    const { workflows, logger } = config;
    if (workflows === undefined || logger === undefined) return config;
    if (isStrict) {
      return {
        ...config,
        workflows: { ...TEST_GUARD, ...workflows, ...STRICT_WORKFLOWS },
        logger: this.#recordFailures(logger),
      };
    }
    if (workflows.determinismGuard !== undefined) return config;
    return { ...config, workflows: { ...workflows, determinismGuard: 'warn' }, logger: this.#divertWarnings(logger) };
  }

  /** Throws each failure once, so that closing the kit does not hide the error that has ended the test. */
  throwIfFailed(): void {
    const changes = [...this.#stepResults.values()].flatMap((results) => results.check() ?? []).join('\n');
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure;
    if (changes !== '') throw new WorkflowError('WORKFLOW_DIVERGED', `${this.#kitName}: ${changes}`);
  }

  #withStepResults<Config extends PulseworkConfig>(config: Config, file: StepResultsFile): Config {
    if (config.workflows === undefined) return config;
    const results = this.#stepResults.get(JSON.stringify(file)) ?? new StepResults(file);
    this.#stepResults.set(JSON.stringify(file), results);
    const inner = (config.workflows as { readonly [FLOW_TEST_HOOK]?: WrapFlow })[FLOW_TEST_HOOK];
    const wrapFlow: WrapFlow = (flow, ...run) => results.wrapFlow(inner?.(flow, ...run) ?? flow, ...run);
    return { ...config, workflows: { ...config.workflows, [FLOW_TEST_HOOK]: wrapFlow } };
  }

  #recordFailures(logger: Logger): Logger {
    return {
      ...boundMethodsOf(logger),
      error: (message, fields) => {
        const error = fields?.['error'];
        if (subcodeOf(error) === 'NOT_DETERMINISTIC' || error instanceof NonFlowAwaitError) this.#recordFailure(fields);
        logger.error(message, fields);
      },
    };
  }

  #recordFailure({ workflow, id, error }: LogFields = {}): void {
    const message = `${this.#kitName}: workflow ${String(workflow)} "${String(id)}": ${toError(error).message}`;
    this.#failure ??= new WorkflowError('WORKFLOW_DIVERGED', message);
  }

  /** The test did not ask for these lines, and may assert that its logger receives no warning. */
  #divertWarnings(logger: Logger): Logger {
    return {
      ...boundMethodsOf(logger),
      warn: (message, fields) => {
        if (message === NONDETERMINISM_WARNING) this.#warnOnce(fields);
        else logger.warn(message, fields);
      },
    };
  }

  #warnOnce({ workflow, reason }: LogFields = {}): void {
    const text = `${this.#kitName}: workflow ${String(workflow)}: ${String(reason)}`;
    if (!this.#warnings.has(text)) warnVisibly(text);
    this.#warnings.add(text);
  }
}

function boundMethodsOf(logger: Logger): Logger {
  return {
    isEnabled: (level) => logger.isEnabled?.(level) ?? true,
    debug: (...line) => logger.debug(...line),
    info: (...line) => logger.info(...line),
    warn: (...line) => logger.warn(...line),
    error: (...line) => logger.error(...line),
  };
}
