// Ends a redrive whose handlers wait for a terminated topic. A worker would wait forever. A rejected publish alone is no
// reason to stop, because the handler may catch it or have a fallback topic.
import { TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { Publisher } from '../../../ports/transport.js';
import type { Runtime } from '../../../handlers/runtime.js';
import type { HandlerOperation } from './handler-operation.js';

const CHECK_INTERVAL_MS = seconds(1);

export class TerminatedTopicWatch {
  /** Only the last error counts, because a topic that migrates is terminated only for the publishes in flight. */
  readonly #lastErrorByTopic: Map<string, unknown> = new Map();

  /** Opens a publisher whose errors are recorded. */
  async openPublisher(topic: string, open: () => Promise<Publisher>): Promise<Publisher> {
    const recordAndThrow = (error: unknown): never => {
      this.#lastErrorByTopic.set(topic, error);
      throw error;
    };
    const publisher = await open().catch(recordAndThrow);
    return {
      topic: publisher.topic,
      nextSequenceId: () => publisher.nextSequenceId(),
      publish: (message, sequenceId, options) => publisher.publish(message, sequenceId, options).catch(recordAndThrow),
      close: () => publisher.close(),
    };
  }

  /** Fails the scan once the runtime stalls on a terminated topic. Returns a function that stops the checks. */
  start(runtime: Runtime, scan: HandlerOperation): () => void {
    const loop = new PollingLoop(scan.clock, CHECK_INTERVAL_MS, () => {
      for (const { kind, topic = '' } of runtime.stalls()) {
        const cause = this.#lastErrorByTopic.get(topic);
        if (kind !== 'publish' || !(cause instanceof TransportError) || cause.code !== 'TOPIC_TERMINATED') continue;
        const problem = `${topic} is terminated, so the redrive stopped; the unfinished letters stay in their dead letter topic`;
        scan.fail(new TransportError('TOPIC_TERMINATED', problem, { retriable: false, cause }));
      }
    });
    loop.start();
    return () => loop.close();
  }
}
