// Takes a value through a dead letter: export, purge, import, and a redrive with an edit.
import {
  ConfigurationError,
  Runtime,
  consoleLogger,
  defineHandler,
  poison,
  success,
  topic,
  type Codec,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DeadLetters } from 'pulsework/operations';

export interface TripResult {
  /** What the handler received for the imported letter, without an edit. */
  readonly restored: unknown;
  /** What the handler received after the edit, or the rejection. */
  readonly edited: unknown;
  readonly violations: readonly string[];
}

const logger = consoleLogger({ level: 'silent' });

export async function takeLetterTrip(codec: Codec, original: unknown, edit: unknown): Promise<TripResult> {
  const transport = embedded();
  const source = topic('values', { codec });
  const received: unknown[] = [];
  const handle = ({ payload }: { readonly payload: unknown }) =>
    received.push(payload) === 1 ? poison('first run') : success();
  const handlers = [defineHandler({ name: 'read', source, subscription: 'read', handle })];
  let onDeadLettered = (): void => undefined;
  const deadLettered = new Promise<void>((resolve) => (onDeadLettered = resolve));
  const plugins = [{ name: 'wait', onDeadLettered }];
  const worker = await Runtime.start({ transport: embedded({ broker: transport.broker }), handlers, plugins, logger });
  try {
    await worker.publisher(source).publish(original);
    await deadLettered;
    const letters = new DeadLetters({ transport, handlers, logger });
    const importLine = (text: string) => letters.import({ input: [Buffer.from(text)] });
    let line = '';
    for await (const exported of letters.export()) line += exported;
    await letters.purge({ all: true });

    const violations: string[] = [];
    const editedLine = line.replace('"payload":{', `"payload":{"added":1${line.includes('"payload":{}') ? '' : ','}`);
    if ((await importLine(editedLine)).failure === undefined) {
      violations.push('an import ignored an edit of the export');
    }
    const { failure } = await importLine(line);
    if (failure !== undefined) violations.push(`the export was not imported: ${failure.error.message}`);
    await letters.redrive();
    const restored = received[1];

    await importLine(line);
    const { id } = JSON.parse(line) as { readonly id: string };
    const edited = await letters.redrive({ ids: [id], payload: edit }).then(
      () => received[2],
      (error: unknown) => (error instanceof ConfigurationError ? error : Promise.reject(error as Error)),
    );
    if (edited instanceof Error && (await letters.get(id)) === undefined) {
      violations.push('a rejected edit removed the letter');
    }
    return { restored, edited, violations };
  } finally {
    await worker.close();
    await transport.close();
  }
}
