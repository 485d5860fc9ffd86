// A worker that copies each input to the output topic in key order or in a transaction. It ends with its standard input.
import { Runtime, consoleLogger, retryAfter, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { wire } from 'pulsework/wire';
import type { Copy, Numbered } from './output-audit.js';
import type { WorkerSettings } from './worker-pool.js';

const { serviceUrl, adminUrl, isTransactional, ...names } = JSON.parse(process.argv[2] ?? '') as WorkerSettings;
const input = topic<Numbered>(names.input);
const output = topic<Copy>(names.output);

@Handler({ subscription: 'copy', publishes: [output] })
class Copier {
  /** The retries leave a backlog in sealed segments, which newer messages of the same key must not overtake. */
  @Subscribe(input, {
    type: 'key-shared',
    ordering: isTransactional ? 'none' : 'key',
    transactional: isTransactional,
  })
  copy({ payload, attempt, originId }: Delivery<Numbered>): Outcome {
    if (payload.n % 5 === 0 && attempt === 1) return retryAfter(800, 'every fifth message fails once');
    return success(output.message({ ...payload, originId }, { key: payload.key }));
  }
}

process.stdin.on('end', () => process.exit()).resume();
const transport = wire({ serviceUrl, adminUrl });
await Runtime.start({ transport, handlers: [Copier], logger: consoleLogger({ level: 'info' }) });
