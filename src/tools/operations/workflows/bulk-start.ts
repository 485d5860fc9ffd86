// Starts the workflows of a list, whose JSON records each have an id and an input. Only the ids are kept in memory.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { isLiteralOrInstance } from '../../../schemas/record-values.js';
import type { ClientHost } from '../../../workflow/client/client-host.js';
import { buildStartEvent, validateStart, type StartOptions } from '../../../workflow/client/start-call.js';
import type { RuntimeClientRegistration } from '../../../workflow/client/workflow-client.js';
import { describeLimitViolation } from '../../../workflow/events/event-limits.js';
import { readJsonRecords, type JsonRecord } from '../json-input.js';
import { InputError, type ByteSource } from '../text-lines.js';
import { parseWorkflowValue } from './actions.js';

const CONCURRENT_STARTS = 32;
const RECORD_FORM = 'write each line as {"id": "order-1", "input": ...}';

export interface StartList {
  readonly name: string;
  /** Apply to every workflow. */
  readonly options: Pick<StartOptions, 'attributes' | 'startAt' | 'timeoutMs'>;
  /** Must return the same bytes each time. */
  readonly read: () => ByteSource;
}

export interface StartCounts {
  started: number;
  existing: number;
}

/**
 * @param onProgress receives the number of checked records, and may throw to stop.
 * @returns the number of records
 * @throws InputError at the first record that could not be started
 */
export async function checkStartList(
  { host }: RuntimeClientRegistration,
  { name, options, read }: StartList,
  onProgress: (checked: number) => void,
): Promise<number> {
  const lineById = new Map<string, number>();
  for await (const record of readJsonRecords(read())) {
    const start = parseStart(record);
    const earlierLine = lineById.get(start.id);
    if (earlierLine !== undefined) {
      throw new InputError(record.line, `the id ${JSON.stringify(start.id)} is also on line ${earlierLine}`);
    }
    lineById.set(start.id, record.line);
    const problem = await findStartProblem(host, name, { ...options, ...start });
    if (problem !== undefined) throw new InputError(record.line, problem);
    onProgress(lineById.size);
  }
  return lineById.size;
}

/** Applies the checks of `WorkflowClient.start`, and sends nothing. */
async function findStartProblem(host: ClientHost, name: string, options: StartOptions): Promise<string | undefined> {
  try {
    return describeLimitViolation(await buildStartEvent(host, validateStart(host, name, options), options));
  } catch (error) {
    if (error instanceof PulseworkError) return error.message;
    throw error;
  }
}

/**
 * Leaves every existing workflow alone, even if `idReuse` allows a new run, so that a list can be started again.
 * @param onProgress may throw to stop. It is also called before an error of the store or the broker is thrown.
 */
export async function startList(
  { client, host }: RuntimeClientRegistration,
  { name, options, read }: StartList,
  dryRun: boolean,
  onProgress: (counts: StartCounts) => void,
): Promise<void> {
  const counts: StartCounts = { started: 0, existing: 0 };
  const startOne = async (record: JsonRecord): Promise<void> => {
    const start = parseStart(record);
    const exists = (await host.records.quiet.runs.getOutline({ name, id: start.id })) !== undefined;
    if (!exists && !dryRun) await client.start(name, { ...options, ...start });
    counts[exists ? 'existing' : 'started'] += 1;
  };
  const batch: JsonRecord[] = [];
  const startBatch = async (): Promise<void> => {
    const results = await Promise.allSettled(batch.splice(0).map(startOne));
    onProgress({ ...counts });
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  };
  for await (const record of readJsonRecords(read())) {
    batch.push(record);
    if (batch.length === CONCURRENT_STARTS) await startBatch();
  }
  await startBatch();
}

function parseStart({ text, line }: JsonRecord): Pick<StartOptions, 'id' | 'input'> {
  let value: unknown;
  try {
    value = parseWorkflowValue(text);
  } catch (error) {
    throw new InputError(line, toError(error).message);
  }
  if (!isLiteralOrInstance(value)) throw new InputError(line, `it is not an object; ${RECORD_FORM}`);
  const { id, input, ...others } = value;
  const [unknownField] = Object.keys(others);
  if (unknownField !== undefined) {
    throw new InputError(line, `the field ${JSON.stringify(unknownField)} is unknown; ${RECORD_FORM}`);
  }
  if (typeof id !== 'string') throw new InputError(line, `"id" must be a string; ${RECORD_FORM}`);
  return { id, input };
}
