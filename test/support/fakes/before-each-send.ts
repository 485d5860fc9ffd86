// Lets a test delay or fail the publishes of a transport, by topic and JSON payload.
import { jsonCodec, type Transport } from '../../../src/index.js';

export function beforeEachSend(
  transport: Transport,
  before: (topic: string, value: unknown) => Promise<void> | undefined,
): Transport {
  const open = transport.publisher.bind(transport);
  transport.publisher = async (topic, request) => {
    const publisher = await open(topic, request);
    const publish = publisher.publish.bind(publisher);
    publisher.publish = async (message, ...rest) => {
      await before(topic, jsonCodec.decode(message.payload!));
      return publish(message, ...rest);
    };
    return publisher;
  };
  return transport;
}
