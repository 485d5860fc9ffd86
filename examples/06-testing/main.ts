// Runs the service with a carrier that delays one order and rejects one address. The tests are in services.test.ts.
import { consoleLogger } from 'pulsework';
import { defineConfig, startApplication } from 'pulsework/operations';
import { startFailed, topics, transport } from '../broker.js';
import {
  AddressUnknown,
  RouteClosed,
  Notices,
  Shipping,
  orders,
  type Carrier,
  type Mailbox,
  type Order,
} from './services.js';

const ORDERS: readonly Order[] = [
  { id: 'A-1', address: 'Tromsø' },
  { id: 'A-2', address: 'Bergen' },
  { id: 'A-3', address: 'Atlantis' },
];

let asked = 0;
const carrier: Carrier = {
  async book({ id, address }) {
    asked += 1;
    if (asked === 1) throw new RouteClosed(200);
    if (address === 'Atlantis') throw new AddressUnknown(`unknown address ${address}`);
    return `T-${id}`;
  },
};

const told: string[] = [];
let onEnd: () => void = () => undefined;
const mailbox: Mailbox = {
  async tell(text) {
    told.push(text);
  },
};

let ended = 0;
const config = defineConfig({
  topics,
  handlers: [Shipping, Notices],
  resolve: (handlerClass) => ((handlerClass as unknown) === Shipping ? new Shipping(carrier) : new Notices(mailbox)),
  logger: consoleLogger({ level: 'silent' }),
  plugins: [
    {
      name: 'end',
      onSettled: ({ handler, settlement, failure }) => {
        if (settlement === 'dead-letter') console.log(`dead-lettered: ${failure?.reason ?? ''}`);
        // An order is finished when its customer is notified or it is dead-lettered.
        if (settlement === 'dead-letter' || (handler === 'Notices.tell' && settlement === 'acknowledge')) ended += 1;
        if (ended === ORDERS.length) onEnd();
      },
    },
  ],
});
const { runtime } = await startApplication(config, transport).catch(startFailed);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => void runtime.drain());

const allEnded = new Promise<void>((resolve) => (onEnd = resolve));
const publisher = runtime.publisher(orders);
for (const order of ORDERS) await publisher.publish(order);
await Promise.race([allEnded, runtime.closed]);
await runtime.drain();

for (const text of told.toSorted()) console.log(text);
