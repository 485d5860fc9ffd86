// `pulsework workflows start --file`: checks a whole list of workflows, and then starts them.
import { randomUUID } from 'node:crypto';
import { open, unlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { InputError, type ByteSource } from '../../operations/text-lines.js';
import { checkStartList, startList, type StartCounts, type StartList } from '../../operations/workflows/bulk-start.js';
import { limitHeapGrowth } from '../../../system/heap-growth.js';
import { notRegisteredError } from '../../../workflow/define/workflow-errors.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { createFileOpener } from '../input-file.js';
import { openWorkflowRegistration } from './client.js';

interface Request extends Pick<StartList, 'name' | 'options'> {
  readonly file: string;
  readonly dryRun: boolean;
}

export async function startFromFile(cli: Cli, { name, options, file, dryRun }: Request): Promise<void> {
  const { out } = cli;
  const openInput = createFileOpener(cli, file, 'pass - to read standard input');
  const registration = await openWorkflowRegistration(cli);
  // An unknown name is not the fault of a line.
  if (!registration.host.names.includes(name)) throw notRegisteredError(name, registration.host.names);
  limitHeapGrowth();
  const list = { name, options, read: await copyToTemporaryFile(cli, openInput()) };
  const showProgress = (text: string): void => {
    out.showProgress(text);
    cli.interruptSignal.throwIfAborted();
  };
  const total = await checkStartList(registration, list, (checked) => showProgress(`Checked ${checked}`)).catch(
    (error: unknown) => {
      throw error instanceof InputError ? new CliError(`${error.message}\nNothing was started.`, EXIT.usage) : error;
    },
  );
  if (total === 0) out.printToStderr('warning: the input has no workflows to start');
  let counts: StartCounts = { started: 0, existing: 0 };
  try {
    await startList(registration, list, dryRun, (latest) => {
      counts = latest;
      showProgress(`${counts.started + counts.existing} of ${total}`);
    });
  } finally {
    const { started, existing } = counts;
    const remaining = total - started - existing;
    const skipped = existing === 0 ? '' : ` Skipped ${pluralizeCount(existing, 'id that exists', 'ids that exist')}.`;
    cli.printResult({ name, started, existing, remaining, dryRun }, () =>
      out.printLine(`${dryRun ? 'Would start' : 'Started'} ${pluralizeCount(started, 'workflow')}.${skipped}`),
    );
    if (remaining > 0) out.printToStderr(`Run the command again for the other ${remaining}.`);
  }
}

/** The list is read twice. A pipe can be read only once, and a file may change after its check. */
async function copyToTemporaryFile(cli: Cli, input: Readable): Promise<() => ByteSource> {
  const { interruptSignal } = cli;
  const path = join(tmpdir(), `pulsework-${randomUUID()}`);
  const copy = await open(path, 'wx+', 0o600);
  cli.addCleanup(() => copy.close());
  // The open file stays usable, and even a killed process leaves no inputs behind.
  await unlink(path);
  await writeFile(copy, addAbortSignal(interruptSignal, input)).catch((error: unknown) => {
    interruptSignal.throwIfAborted();
    throw error;
  });
  return () => copy.createReadStream({ start: 0, autoClose: false });
}
