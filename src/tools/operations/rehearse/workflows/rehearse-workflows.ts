// The part of a rehearsal that needs only the workflow store.
import { OptionChecker } from '../../../../core/base/options.js';
import type { ResolvedRuntimeOptions } from '../../../../handlers/plan/runtime-options.js';
import {
  FOREIGN_TYPE_REMEDY,
  describeForeignType,
  isForeignType,
  readOwners,
  type TypeOwners,
} from '../../../../workflow/base/namespace-check.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { rejectStepMutations } from '../../../../workflow/define/step-mutations.js';
import { readDefinitions } from '../../../../workflow/define/workflow-plans.js';
import { resolveFullTopicName, type PulseworkConfig } from '../../config.js';
import type { Inspection } from '../../messages/inspection.js';
import { bindUnconnectedRefs } from '../../references.js';
import { locateRetiredPatches } from './finished-runs.js';
import { checkLimitChanges } from './limit-changes.js';
import { createRunJudge } from './run-verdict.js';
import { scheduleChangeFindings } from './schedule-changes.js';
import { openStoredWorkflows, type StoredWorkflows } from '../base/stored-workflows.js';
import { failedCheck } from '../base/tally.js';
import type { Receivers } from '../identities/trigger-ids.js';
import type { PartialReport, RehearsalFinding } from '../base/types.js';
import { addOutlooks, versionsNotChecked } from './version-outlooks.js';
import { workflowFindings, type TypeOwner } from './workflow-findings.js';
import { WorkflowScan, emptyScanState, type ScanOptions, type ScanState } from './workflow-scan.js';
import { ConfigurationError, toError } from '../../../../core/base/errors.js';
import { readScheduleDefinitions } from '../../../../workflow/schedules/schedule-definitions.js';

export interface WorkflowRehearsalOptions extends Pick<ScanOptions, 'signal' | 'onProgress' | 'supervision'> {
  readonly declared: readonly DeclaredWorkflow[];
  readonly runtime: Pick<ResolvedRuntimeOptions, 'clock' | 'environment' | 'callTimeoutMs'>;
  readonly ownerOf: (name: string) => TypeOwner;
  /** Without it, the messages of completed runs are not compared. */
  readonly inspection?: Inspection | undefined;
}

export interface WorkflowRehearsal extends Pick<ScanState, 'runs' | 'schedules' | 'versions'>, PartialReport {
  readonly receiversByWorkflow: ReadonlyMap<string, Receivers>;
  /** Undefined if the store has no tables or did not open. The caller closes its reader. */
  readonly stored: StoredWorkflows | undefined;
}

/** A failure of the store becomes a finding. */
export async function rehearseWorkflows(
  config: PulseworkConfig,
  { declared, runtime, ownerOf, inspection, ...options }: WorkflowRehearsalOptions,
): Promise<WorkflowRehearsal> {
  const { workflows: given, workflowCodec, resolve } = config;
  let receiversByWorkflow: WorkflowRehearsal['receiversByWorkflow'] = new Map();
  if (given === undefined) {
    return { ...emptyScanState(), findings: [], notChecked: [], stored: undefined, receiversByWorkflow };
  }
  const { clock, environment, callTimeoutMs } = runtime;
  const workflows = { ...given, resolve: given.resolve ?? resolve };
  const { store } = workflows;
  const names = [...new Set(declared.map(({ name }) => name))];
  const schedules = await readScheduleDefinitions(workflows.schedules ?? [], declared).catch(toError);
  const findings = schedules instanceof Error ? [invalidScheduleFinding(schedules)] : [];
  findings.push(...(await stepMutationFindings(workflows.definitions)));
  let stored: StoredWorkflows | undefined;
  let state = emptyScanState();
  let limits: PartialReport = { findings: [], notChecked: [] };
  try {
    stored = await openStoredWorkflows(store, declared, { clock, callTimeoutMs, workflowCodec });
    if (stored === undefined) findings.push(missingTablesFinding(store.name, names.map(ownerOf)));
    else {
      const fullName = (topic: string): string => resolveFullTopicName(config, topic);
      const types = await readOwners(names, { records: stored.records, fullName });
      findings.push(...types.filter(isForeignType).map(foreignTypeFinding));
      await bindUnconnectedRefs(config);
      const scanOptions = { ...options, clock, environment, callTimeoutMs, workflows, names };
      const judge = createRunJudge(workflows, runtime);
      const scan = new WorkflowScan(stored, judge, scanOptions);
      ({ state } = scan);
      try {
        await scan.run();
        // A config for the command line may create its classes without their services.
        const mayLackSetup = config.onStart !== undefined || typeof workflows.resolve === 'function';
        receiversByWorkflow = await addOutlooks(state, { ...scanOptions, judge, stored, inspection, mayLackSetup });
      } finally {
        judge.close();
        await options.supervision?.onReplay(undefined);
      }
      for (const usage of state.versions) await locateRetiredPatches(usage, stored);
      limits = await checkLimitChanges(names, stored, clock.now(), workflows.redact);
    }
  } catch (error) {
    findings.push(failedCheck('workflows', `all workflows in store "${store.name}"`, error, workflows.redact));
  }
  if (store.name === 'memory' && state.runs === 0) {
    const message =
      'the workflow store is in memory, so the runs of the workers are not known, and a deploy loses them';
    findings.push({
      check: 'workflows',
      status: 'warning',
      message,
      fix: 'use sqliteWorkflowStore() or postgresWorkflowStore()',
    });
  }
  // Applications can share a store.
  const running = state.configSchedules.filter(
    ({ workflow }) => names.includes(workflow) || ownerOf(workflow) === 'this application',
  );
  if (!(schedules instanceof Error)) {
    findings.push(...scheduleChangeFindings(running, schedules, clock.now(), workflows.redact));
  }
  findings.unshift(...workflowFindings(state, declared, ownerOf), ...limits.findings);
  return {
    ...state,
    findings,
    notChecked: [...versionsNotChecked(state, workflows.redact), ...limits.notChecked],
    stored,
    receiversByWorkflow,
  };
}

function invalidScheduleFinding(error: Error): RehearsalFinding {
  const message = `the workers would not start: ${error.message}`;
  return { check: 'versions', status: 'error', message, fix: 'correct "workflows.schedules" in the config' };
}

/** A release that is meant to move the type can accept this, and claim the type at its deploy. */
function foreignTypeFinding(type: TypeOwners): RehearsalFinding {
  return {
    check: 'workflows',
    status: 'error',
    message: `the workers would not start: ${describeForeignType(type)}`,
    fix: FOREIGN_TYPE_REMEDY,
    acceptName: `namespace:${type.owners[0]}`,
  };
}

async function stepMutationFindings(definitions: unknown): Promise<RehearsalFinding[]> {
  try {
    await rejectStepMutations(readDefinitions(definitions, true, new OptionChecker()));
    return [];
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    const fix = 'return the value from the step, or waive the check for this version';
    return error.problems.map((problem) => {
      return { check: 'versions', status: 'error', message: `the workers would not start: ${problem}`, fix };
    });
  }
}

/** Running workers would have created the tables. */
function missingTablesFinding(store: string, owners: readonly TypeOwner[]): RehearsalFinding {
  const message = `store "${store}" has no workflow tables`;
  if (!owners.includes('this application')) {
    return { check: 'workflows', status: 'info', message: `${message}, so there is no run to replay` };
  }
  const fix = 'give the rehearsal the same database settings as the workers';
  return { check: 'workflows', status: 'unchecked', message: `${message}, so the workers use another store`, fix };
}
