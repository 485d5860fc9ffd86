// Words the result of a workflow scan.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { remedyForMissing } from '../../../../workflow/rollouts/handover.js';
import { normalizeReason } from '../../dead-letters/fingerprint.js';
import { patchFindings } from './patch-usage.js';
import type { Group } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';
import type { RunSubject, ScanState } from './workflow-scan.js';

/** Who runs a workflow type that the new release lacks. With `nobody`, the deploy stops no worker that runs it. */
export type TypeOwner = 'another application' | 'this application' | 'nobody' | 'unknown';

interface Words {
  /** Such as `412 runs`. */
  readonly runs: string;
  readonly schedules: string;
  /** Such as `"order" version 1`, or only the name. */
  readonly workflow: string;
  readonly cause: string;
}

type Wording = readonly [
  check: RehearsalFinding['check'],
  status: RehearsalFinding['status'],
  message: string,
  fix?: string,
];

// A patch or a version keeps the old code, so it does not help a run that the old code blocks.
const CORRECT_FIRST = 'make the correction that the error names; if it names none';
const KEEP_VERSION = 'register the version until nothing needs it';
const KEEP_KEY = 'give "workflowCodec" the key that wrote them';
const KEEP_TYPE = 'keep its definition until its runs have ended and its schedules are deleted';

const WORDING_BY_KIND: Readonly<Record<RunSubject['kind'], (words: Words) => Wording>> = {
  blocks: ({ runs, workflow, cause }) => [
    'workflows',
    'error',
    `${runs} of ${workflow} would block: ${cause}`,
    `${CORRECT_FIRST}, put the change behind flow.patched(), or add a version`,
  ],
  'stays-blocked': ({ runs, workflow, cause }) => [
    'workflows',
    'warning',
    `${runs} of ${workflow} would stay blocked: ${cause}`,
    `${CORRECT_FIRST}, put the change that blocked them behind flow.patched(), or terminate them`,
  ],
  unblocks: ({ runs, workflow }) => ['workflows', 'info', `${runs} of ${workflow} that are blocked would replay again`],
  'crashed-workers': ({ runs, workflow }) => [
    'workflows',
    'warning',
    `${runs} of ${workflow} crashed or froze workers, and a replay may not reach the code that did so`,
    'after the deploy, resume one of them and check that it continues',
  ],
  'drops-signal': ({ runs, workflow, cause }) => [
    'workflows',
    'error',
    `${runs} of ${workflow} would drop a waiting ${cause}`,
    'accept the old payload, or add a version',
  ],
  'lacks-input-field': ({ runs, workflow, cause }) => [
    'workflows',
    'warning',
    `${runs} of ${workflow} would not receive the default of the input field ${cause}, because their history does not match the path that it selects`,
    'give the field a fallback in the code',
  ],
  'has-invalid-value': ({ runs, workflow, cause }) => [
    'workflows',
    'warning',
    `${runs} of ${workflow} stored ${cause}`,
    'the code receives such a value as it was stored, so make sure that it accepts the old form, or add a version',
  ],
  unreadable: ({ runs, workflow, cause }) => [
    'workflows',
    'error',
    `${runs} of ${workflow} would be unreadable: ${cause}`,
    KEEP_KEY,
  ],
  'too-large': ({ runs, workflow, cause }) => [
    'workflows',
    'unchecked',
    `${runs} of ${workflow} could not be replayed: ${cause}`,
    'rehearse with the same --max-old-space-size as the workers',
  ],
  'never-ends': ({ runs, workflow }) => [
    'workflows',
    'error',
    `the replay of ${runs} of ${workflow} never ended or crashed the process, as it would in a worker`,
    'look for a loop that awaits no flow call, and for a resolver or schema that never returns',
  ],
  'not-replayed': ({ runs, workflow, cause }) => [
    'workflows',
    'unchecked',
    `${runs} of ${workflow} could not be replayed: ${cause}`,
    'remove the cause, and rehearse again',
  ],
  'lacks-version': ({ runs, workflow }) => [
    'versions',
    'error',
    `${workflow} is gone, but is needed by ${runs}`,
    KEEP_VERSION,
  ],
  'lacks-release': ({ runs, workflow, cause }) => [
    'versions',
    'error',
    `${runs} of ${workflow} would wait for a release that knows ${cause}`,
    remedyForMissing(cause),
  ],
  'unknown-type': ({ runs, workflow }) => [
    'versions',
    'error',
    `${workflow} is gone, but is needed by ${runs}`,
    KEEP_TYPE,
  ],
  'schedule-of-unknown-type': ({ schedules, workflow }) => [
    'versions',
    'error',
    `${workflow} is gone, but is needed by ${schedules}`,
    KEEP_TYPE,
  ],
  'schedule-lacks-version': ({ schedules, workflow }) => [
    'versions',
    'error',
    `${workflow} is gone, but is needed by ${schedules}`,
    'register the version, or first set the schedules again for an older one',
  ],
  'schedule-rejected': ({ schedules, workflow, cause }) => [
    'versions',
    'error',
    `${schedules} of ${workflow} could start no run: ${cause}`,
    'keep a version that accepts the input until the schedules are set again',
  ],
  'schedule-unreadable': ({ schedules, workflow, cause }) => [
    'versions',
    'error',
    `${schedules} of ${workflow} would be unreadable: ${cause}`,
    KEEP_KEY,
  ],
  'triggers-lack-version': ({ workflow }) => [
    'versions',
    'error',
    `${workflow} is gone, but trigger messages wait for it in the store`,
    KEEP_VERSION,
  ],
};

export function workflowFindings(
  { groups, versions }: ScanState,
  declared: readonly DeclaredWorkflow[],
  ownerOf: (name: string) => TypeOwner,
): RehearsalFinding[] {
  return [
    ...Object.values(groups).flatMap((group) => findingOf(group, ownerOf) ?? []),
    ...versions.flatMap(({ outlook }) => outlook?.findings ?? []),
    ...versions.flatMap((usage) => usage.patches.flatMap((patch) => patchFindings(patch, describeWorkflow(usage)))),
    ...declared.flatMap(({ name, options: { version } }): RehearsalFinding[] => {
      const used = versions.filter((each) => each.name === name && each.runs + each.schedules > 0);
      // Until a newer version has runs, the workers may still start this one.
      const isReplaced = used.some((each) => each.version > version && each.runs > 0);
      if (!isReplaced || used.some((each) => each.version === version)) return [];
      const message = `no unfinished run or schedule needs ${describeWorkflow({ name, version })}`;
      const fix = 'remove it once no client or parent passes its input, and none of its runs will be retried or forked';
      return [{ check: 'versions', status: 'info', message, fix }];
    }),
  ];
}

function findingOf(
  { subject, cause, count, examples }: Group<RunSubject>,
  ownerOf: (name: string) => TypeOwner,
): RehearsalFinding | undefined {
  const words = { runs: pluralizeCount(count, 'run'), schedules: pluralizeCount(count, 'schedule'), cause };
  const [check, status, message, fix] = WORDING_BY_KIND[subject.kind]({
    ...words,
    workflow: describeWorkflow(subject),
  });
  const finding = { check, status, message, count, examples, fix, identity: [subject, normalizeReason(cause)] };
  if (subject.kind !== 'unknown-type' && subject.kind !== 'schedule-of-unknown-type') return finding;
  // Applications can share a store.
  const owner = ownerOf(subject.name);
  if (owner === 'another application') return undefined;
  if (owner === 'this application') return finding;
  const shared = { ...finding, message: `${message}, unless another application runs it` };
  if (owner === 'nobody') return { ...shared, status: 'warning' };
  return { ...shared, status: 'unchecked', acceptName: subject.name };
}

export function describeWorkflow({ name, version }: Pick<RunSubject, 'name' | 'version'>): string {
  return version === 0 ? `workflow ${JSON.stringify(name)}` : `${JSON.stringify(name)} version ${version}`;
}
