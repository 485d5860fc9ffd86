// Compares an Avro handler with a JSON handler on the same orders. Batches and no network delay expose the decoding cost.
import type { Codec } from '../../src/index.js';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { prepareBroker } from '../wire/wire-broker.js';
import { handler } from './handlers.js';
import { Round } from './round.js';
import { Order, prepareBacklog, serviceUrlOf, topicOf, type Backlog } from './setup.js';

const JSON_HANDLER = 'handler, JSON';
const JSON_ORDERS: Backlog = { messages: 200_000, batched: true, keyed: false };
const AVRO_ORDERS: Backlog = { ...JSON_ORDERS, avro: true };

export const avroBenchmark: Benchmark = {
  name: 'worker/avro',
  processes: 1,
  rounds: 9,
  prepare: async () => {
    const missing = await prepareBroker();
    if (missing === undefined) await Promise.all([JSON_ORDERS, AVRO_ORDERS].map(prepareBacklog));
    return missing;
  },
  variants: [
    variant(JSON_HANDLER, JSON_ORDERS, 'this build'),
    ...onBothBuilds((build) => ({ ...variant('handler, Avro', AVRO_ORDERS, build), baseline: JSON_HANDLER })),
  ],
};

function variant(name: string, backlog: Backlog, build: Build): Variant {
  let codec: Codec | undefined;
  return {
    name,
    warmUpRounds: 3,
    measure: async () => {
      if (backlog.avro === true) codec ??= (await loadEntryPoint('avro', build)).avroCodec(Order, { name: 'Order' });
      const round = new Round(backlog.messages);
      await handler({}, { ...(codec && { codec }), build })(serviceUrlOf(0), topicOf(backlog), round);
      return round.result;
    },
  };
}
