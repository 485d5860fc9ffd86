// Applies a workflow's schemas to the input, signals, updates and results that its code receives.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { ErrorSubcode } from '../../core/base/error-subcodes.js';
import { toError } from '../../core/base/errors.js';
import {
  createInputEntry,
  isCommandEntry,
  noteOf,
  type CommandEntry,
  type HandledSignal,
  type JournalEntry,
  type ParsedValue,
  type UpdateRequest,
} from '../../core/formats/workflow-journal.js';
import type { Logger } from '../../ports/logger.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { fromStoredValue } from '../define/plain-value.js';
import { validateStoredValue, type DeclaredWorkflow, type ValidationResult } from '../define/runnable-workflow.js';
import { orAccepted, inputAcceptanceOf } from '../values/accepted-values.js';
import type { Command } from './command.js';
import { STRIPPED_FIELD_WARNING, warnOnce } from '../values/field-warnings.js';
import type { JournalFormat } from './journal-format.js';
import { findInputEntry, parseKept, parseOnce, readParsed, type ParseResult } from '../values/parsed-values.js';
import { findRecordedSecrets } from '../values/recorded-secrets.js';
import { findStrippedFields } from '../values/stripped-fields.js';
import {
  describeSecondTransform,
  findRepeatedTransform,
  findTransformedFields,
  type TransformedField,
} from '../values/transformed-fields.js';

const RECORDED_SECRET_WARNING =
  'workflow history records a field that a schema adds and that may hold a secret; if it does, rotate the secret, pass a name through the schema and look the service up inside a step';

type ValueEntry = Extract<JournalEntry, { kind: 'completed' }> | HandledSignal | UpdateRequest;

interface ValueHost extends Pick<JournalFormat, 'has'> {
  readonly workflow: DeclaredWorkflow;
  readonly record: WorkflowRecord;
  readonly commands: readonly Command[];
  block(sentence: string, subcode?: ErrorSubcode): void;
}

/** Reads a value that has no schema, without the promises that validation needs. */
export function readStoredValue(stored: unknown): ValidationResult {
  try {
    return { value: fromStoredValue(stored) };
  } catch (error) {
    return { problem: `it cannot be read: ${toError(error).message}` };
  }
}

export class ReceivedValues {
  /** Lets a trial replay watch how the code uses its recorded input. */
  observeInput: ((input: unknown) => unknown) | undefined;
  /** The paths of the constants that the code has received as copies. */
  readonly changedConstants: string[] = [];
  readonly #host: ValueHost;
  readonly #logger: () => Logger | undefined;
  /** `isImplied` if the commands of the first turn are enough to show that the input was accepted as it is. */
  #unrecordedInput: { readonly parsed?: ParsedValue; readonly isImplied: boolean } | undefined;
  /** Set if the schema has changed the input. */
  #parsedInput: ParsedValue | undefined;
  #transformedInputFields: readonly TransformedField[] | undefined;

  constructor(host: ValueHost, logger: () => Logger | undefined) {
    this.#host = host;
    this.#logger = logger;
  }

  /** Older formats run the schemas on every replay. */
  get #isRecorded(): boolean {
    return this.#host.has('recordsDecisions');
  }

  async parse(schema: StandardSchemaV1 | undefined, stored: unknown): Promise<ParseResult> {
    const checked = await (this.#isRecorded ? parseOnce(schema, stored) : validateStoredValue(schema, stored));
    if ('value' in checked) return {};
    if ('parsed' in checked) this.#warnOfStrippedFields(schema, stored, checked.parsed);
    return checked;
  }

  /** Checks a value for the next run or a child. Continues a sentence about it if it repeats the input's transform. */
  async describeRepeatedTransform(schema: StandardSchemaV1 | undefined, stored: unknown): Promise<string | undefined> {
    if (schema === undefined || this.#parsedInput === undefined) return undefined;
    this.#transformedInputFields ??= findTransformedFields(this.#host.record.input, this.#parsedInput.value);
    const path = await findRepeatedTransform(schema, stored, this.#transformedInputFields);
    const remedy = 'pass the value as it was before the "input" schema of this run transformed it';
    return path && describeSecondTransform(path, remedy);
  }

  /**
   * Call with the result of `parse` for a wait, if the schema of a trigger's topic has already transformed the value.
   * @returns whether it blocked the run
   */
  async blockOnSecondTransform(wait: Command, stored: unknown, checked: ParseResult): Promise<boolean> {
    if (!('parsed' in checked)) return false;
    const output = checked.parsed.value;
    const transformed = findTransformedFields(stored, output);
    // The wait may add a transform of its own, and one such as `trim()` does no harm twice.
    const repeated = this.#topicSchemasOf(wait).map((schema) => findRepeatedTransform(schema, output, transformed));
    const path = (await Promise.all(repeated)).find((each) => each !== undefined);
    if (path === undefined) return false;
    const remedy = `the schema of its trigger's topic has run, so remove the transform from the "payload" option of the wait`;
    const sentence = `the payload for ${JSON.stringify(wait.name)} ${describeSecondTransform(path, remedy)}`;
    this.#host.block(sentence, 'WORKFLOW_MISTAKE');
    return true;
  }

  #topicSchemasOf({ name, awaits }: Command): readonly StandardSchemaV1[] {
    const { triggers = [] } = this.#host.workflow.options;
    const ownTriggers = triggers.filter((each) =>
      awaits === 'callback'
        ? each.kind === 'callback' && each.callback === name
        : each.kind === 'signal' && each.signal === name,
    );
    return ownTriggers.flatMap(({ topic }) => topic.schema ?? []);
  }

  /** Parses the value of an entry that a retry has kept, unless it has been. A problem blocks the workflow. */
  async parseKeptEntry(entry: JournalEntry): Promise<JournalEntry | undefined> {
    const note = noteOf(entry);
    const message = note?.kind === 'signal' || note?.kind === 'update' ? note : undefined;
    const source = entry.kind === 'completed' ? entry : message;
    if (source?.parsed?.isUnrecorded !== true) return entry;
    const checked = await parseKept(this.#schemaOf(source), source.value, source.parsed);
    if ('problem' in checked) {
      this.#host.block(`a value of the earlier run does not match its schema: ${checked.problem}`);
      return undefined;
    }
    const { parsed: _parsed, ...rest } = source;
    const parsed = { ...rest, ...checked };
    return parsed.kind === 'completed' ? parsed : { ...(entry as CommandEntry), note: parsed };
  }

  /** The input is parsed when the code first receives it. */
  async readInput(journal: readonly JournalEntry[]): Promise<ValidationResult> {
    const schema = this.#host.workflow.options.input;
    const stored = this.#host.record.input;
    if (!this.#isRecorded) return validateStoredValue(schema, stored);
    const recorded = findInputEntry(journal);
    this.#parsedInput = recorded?.parsed;
    const hasRun = journal.some((entry) => isCommandEntry(entry) || entry.kind === 'ended');
    const isParsed = hasRun || (recorded !== undefined && recorded.parsed?.isUnrecorded !== true);
    if (isParsed) return this.#observed(await this.#readRecorded(schema, stored, recorded?.parsed));
    const checked = orAccepted(await parseKept(schema, stored, recorded?.parsed), inputAcceptanceOf(this.#host.record));
    if ('problem' in checked) return checked;
    this.#parsedInput = checked.parsed;
    this.#unrecordedInput = { isImplied: checked.parsed === undefined && recorded === undefined, ...checked };
    this.#warnOfStrippedFields(schema, stored, checked.parsed);
    this.#warnOfSecrets(schema, stored, checked.parsed);
    return readParsed(schema, stored, checked.parsed);
  }

  #observed(input: ValidationResult): ValidationResult {
    return 'value' in input && this.observeInput !== undefined ? { value: this.observeInput(input.value) } : input;
  }

  /** Returns the entry of the parsed input, unless the journal has it or needs none. The caller must record it. */
  takeInputEntry(atMs: number, isBlocked = false): CommandEntry | undefined {
    const input = this.#unrecordedInput;
    this.#unrecordedInput = undefined;
    return input && (isBlocked || !input.isImplied) ? createInputEntry(input.parsed, atMs) : undefined;
  }

  read(source: ValueEntry): Promise<ValidationResult> {
    const schema = this.#schemaOf(source);
    if (this.#isRecorded) return this.#readRecorded(schema, source.value, source.parsed);
    const isChild = source.kind === 'completed' && this.#host.commands[source.at]?.kind === 'child';
    return validateStoredValue(isChild ? undefined : schema, source.value);
  }

  #readRecorded(
    schema: StandardSchemaV1 | undefined,
    stored: unknown,
    parsed: ParsedValue | undefined,
  ): Promise<ValidationResult> {
    this.#warnOfSecrets(schema, stored, parsed);
    return readParsed(schema, stored, parsed, (path) => this.changedConstants.push(path));
  }

  #warnOfStrippedFields(schema: StandardSchemaV1 | undefined, stored: unknown, parsed: ParsedValue | undefined): void {
    for (const field of parsed?.value === undefined ? [] : findStrippedFields(schema, stored, parsed.value)) {
      warnOnce(this.#host, this.#logger(), STRIPPED_FIELD_WARNING, field);
    }
  }

  #warnOfSecrets(schema: StandardSchemaV1 | undefined, stored: unknown, parsed: ParsedValue | undefined): void {
    for (const field of parsed === undefined ? [] : findRecordedSecrets(parsed, stored, schema)) {
      warnOnce(this.#host, this.#logger(), RECORDED_SECRET_WARNING, field);
    }
  }

  #schemaOf(source: ValueEntry): StandardSchemaV1 | undefined {
    const { signals, updates } = this.#host.workflow.options;
    if (source.kind === 'completed') return source.timedOut ? undefined : this.#host.commands[source.at]?.resultSchema;
    return source.kind === 'signal' ? signals?.[source.name] : updates?.[source.name]?.input;
  }
}
