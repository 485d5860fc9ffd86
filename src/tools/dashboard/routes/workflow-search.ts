// Reads the filters and the position of the workflow list.
import type { WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowSearch } from '../../operations/workflows/workflow-operations.js';
import type { ParameterReaders } from '../http/parameters.js';

const PAGE_SIZE = 50;
const ATTRIBUTE_PREFIX = 'attribute.';

export function parseWorkflowSearch({ params, text, optionalText, optionalNumber }: ParameterReaders): WorkflowSearch {
  const createdMs = optionalNumber('afterMs');
  const attributes = Object.entries(params)
    .filter(([key]) => key.startsWith(ATTRIBUTE_PREFIX))
    .map(([key, value]) => [key.slice(ATTRIBUTE_PREFIX.length), String(value)] as const);
  return {
    id: optionalText('id'),
    name: optionalText('name'),
    status: optionalText('status') as WorkflowStatus | undefined,
    hasFailingStep: optionalText('failing') === 'true',
    attributes: Object.fromEntries(attributes),
    createdFromMs: optionalNumber('sinceMs'),
    createdBeforeMs: optionalNumber('untilMs'),
    after: createdMs === undefined ? undefined : { createdMs, name: text('afterName'), id: text('afterId') },
    limit: PAGE_SIZE,
  };
}
