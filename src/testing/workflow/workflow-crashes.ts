// Tests workflow recovery by injecting each fault, including a crash, at each broker and store call in turn.
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, minutes, seconds } from '../../core/base/options.js';
import type { Cut } from '../faults/crash-world.js';
import { FAULTS, type CountedCall, type Fault } from '../faults/faulty-transport.js';
import { ScenarioRun, type ScenarioResult } from './scenario-run.js';
import { checkScenario, checkScenarioFactory, type CrashScenario } from './scenario.js';

export interface CrashedRun extends ScenarioResult {
  /** The injected fault. Undefined for the fault-free run. */
  readonly cut: Cut | undefined;
  /** The call at which the fault was injected. */
  readonly hit: CountedCall | undefined;
}

export interface CrashOptions {
  /** The faults to inject. @default all */
  readonly faults?: readonly Fault[] | undefined;
  /** Selects the calls to fail by their 1-based number. @default all */
  readonly calls?: ((count: number) => readonly number[]) | undefined;
}

const DEFAULT_SCENARIO_DURATION_MS = minutes(10);

const CRASH_OPTIONS = {
  faults: option.checkedSeparately(),
  calls: option.checkedSeparately(),
} satisfies OptionTable<CrashOptions>;

/**
 * Runs the scenario once without faults, then once for each combination of call and fault. Iterate over the runs with
 * `for await (const { run } of workflowCrashes(...))`.
 * @param newScenario Creates a fresh scenario for each run.
 * @throws ConfigurationError
 */
export async function* workflowCrashes<S extends CrashScenario>(
  newScenario: () => S,
  options: CrashOptions = {},
): AsyncGenerator<{ readonly scenario: S; readonly run: CrashedRun }, void> {
  const check = new OptionChecker('workflowCrashes');
  checkScenarioFactory(newScenario, check);
  checkOptionsArgument(CRASH_OPTIONS, options, check);
  check.throwIfAny();
  const first = newScenario();
  checkScenario(first, check);
  check.throwIfAny();
  const { run, calls } = await runScenarioWithFault(first, undefined);
  yield { scenario: first, run };
  const all = Array.from({ length: calls }, (_, i) => i + 1);
  for (const at of options.calls?.(calls) ?? all) {
    for (const fault of options.faults ?? FAULTS) {
      const scenario = newScenario();
      yield { scenario, run: (await runScenarioWithFault(scenario, { at, fault })).run };
    }
  }
}

async function runScenarioWithFault(
  scenario: CrashScenario,
  cut: Cut | undefined,
): Promise<{ readonly run: CrashedRun; readonly calls: number }> {
  const scenarioRun = new ScenarioRun(scenario, { cut });
  const { world } = scenarioRun;
  try {
    await scenarioRun.play((ms) => world.pass(ms));
    await world.pass(scenario.lastsMs ?? DEFAULT_SCENARIO_DURATION_MS);
    await world.pass(seconds(1));
    return { run: { cut, hit: world.hit, ...(await scenarioRun.readResult()) }, calls: world.calls };
  } finally {
    world.releaseUserStores();
  }
}
