// A worker with default options that copies each input to the output topic in key order. It ends with its standard input.
import { Runtime, consoleLogger, retryAfter, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { wire } from 'pulsework/wire';

const [serviceUrl = '', inputName = '', outputName = ''] = process.argv.slice(2);
const input = topic<{ key: string; n: number }>(inputName);
const output = topic<{ key: string; n: number }>(outputName);

@Handler({ subscription: 'copy', publishes: [output] })
class Copier {
  /** The retries leave a backlog in sealed segments, which newer messages of the same key must not overtake. */
  @Subscribe(input, { type: 'key-shared', ordering: 'key' })
  copy({ payload, attempt }: Delivery<{ key: string; n: number }>): Outcome {
    if (payload.n % 5 === 0 && attempt === 1) return retryAfter(800, 'every fifth message fails once');
    return success(output.message(payload, { key: payload.key }));
  }
}

process.stdin.on('end', () => process.exit()).resume();
await Runtime.start({ transport: wire({ serviceUrl }), handlers: [Copier], logger: consoleLogger({ level: 'info' }) });
