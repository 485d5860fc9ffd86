// Fails a strict test for a non-deterministic call of its workflows, and any test for a changed step result.
import { subcodeOf } from '../../core/base/error-subcodes.js';
import type { PulseworkConfig } from '../../tools/operations/config.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import { FLOW_TEST_HOOK, REPLAY_AFTER_STEP_TEST_HOOK, type WrapFlow } from '../../workflow/base/workflows-options.js';
import { WorkflowError } from '../../workflow/define/workflow-errors.js';
import { StepResults, type StepResultsFile } from '../step-results/step-results.js';

const STRICT_WORKFLOWS = { determinismGuard: 'block', [REPLAY_AFTER_STEP_TEST_HOOK]: true } as const;

export class DeterminismCheck {
  readonly #kitName: string;
  /** The workers of a test share one for each value of the option. */
  readonly #stepResults = new Map<string, StepResults>();
  #failure: Error | undefined;

  constructor(kitName: string) {
    this.#kitName = kitName;
  }

  adapt<Config extends PulseworkConfig>(given: Config, isStrict: boolean, stepResults?: StepResultsFile): Config {
    const config = stepResults === undefined ? given : this.#withStepResults(given, stepResults);
    const { workflows, logger } = config;
    if (!isStrict || workflows === undefined || logger === undefined) return config;
    return { ...config, workflows: { ...workflows, ...STRICT_WORKFLOWS }, logger: this.#recordFailures(logger) };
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
        const subcode = subcodeOf(fields?.['error']);
        if (subcode === 'NOT_DETERMINISTIC' || subcode === 'NON_FLOW_AWAIT') this.#recordFailure(fields);
        logger.error(message, fields);
      },
    };
  }

  /** With `redact`, the error is a plain object. */
  #recordFailure({ workflow, id, error }: LogFields = {}): void {
    const message = `${this.#kitName}: workflow ${String(workflow)} "${String(id)}": ${(error as Pick<Error, 'message'>).message}`;
    this.#failure ??= new WorkflowError('WORKFLOW_DIVERGED', message);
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
