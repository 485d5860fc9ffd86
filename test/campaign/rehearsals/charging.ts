// The back office of a network of car chargers. The deploys in charging-round.ts edit this text.
import { defer, defineHandler, hours, idempotent, minutes, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import type { PulseworkConfig } from 'pulsework/operations';
import * as wf from 'pulsework/workflow';
import { z } from 'zod';
import type { World } from './world.js';

const Plugged = z.object({
  sessionId: z.string(),
  stationId: z.string(),
  connector: z.number(),
  driver: z.object({ token: z.string(), country: z.string() }),
  plan: z.string().default('basic'),
});
const Reading = z.object({ sessionId: z.string(), seq: z.number(), wh: z.number() });
const Unplugged = z.object({ sessionId: z.string(), reason: z.enum(['driver', 'full', 'power-loss']) });
const Fault = z.object({ faultId: z.string(), stationId: z.string(), code: z.number(), detail: z.string().optional() });
const TopUp = z.object({ topUpId: z.string(), token: z.string(), cents: z.number(), at: z.string() });
const Receipt = z.object({ sessionId: z.string(), cents: z.number() });
const Record = z.object({ sessionId: z.string(), wh: z.number(), operator: z.string() });

const plugged = topic('plugged', { payload: Plugged });
const readings = topic('readings', { payload: Reading });
const unplugged = topic('unplugged', { payload: Unplugged });
const faults = topic('faults', { payload: Fault });
const topUps = topic('top-ups', { payload: TopUp });
const receipts = topic('receipts', { payload: Receipt });
const roaming = topic('roaming-records', { payload: Record });
const alarms = [topic<{ stationId: string }>('alarms-north'), topic<{ stationId: string }>('alarms-south')];

const VAT = 1.2;

function workflows(world: World) {
  const invoice = wf.defineWorkflow({
    name: 'invoice',
    version: 1,
    input: z.object({ sessionId: z.string(), netCents: z.number() }),
    async run(flow, bill) {
      const number = await flow.step('number', () => `INV-${bill.sessionId}`);
      await flow.sleep('dispute-window', minutes(14));
      await flow.step('post', () => world.record('invoice', [number, Math.round(bill.netCents * VAT)]));
      return number;
    },
  });

  @wf.Workflow('session', {
    version: 1,
    input: Plugged,
    signals: { stopped: Unplugged },
    timeoutMs: hours(3),
    publishes: [receipts, roaming],
    triggers: [
      wf.startOn(plugged, { id: (start) => start.payload.sessionId }),
      wf.signalOn(readings, {
        signal: 'metered',
        id: (reading) => reading.payload.sessionId,
        payload: (reading) => reading.payload.wh,
      }),
      wf.signalOn(unplugged, { signal: 'stopped', id: (stop) => stop.payload.sessionId }),
    ],
  })
  class Session {
    wh = 0;

    @wf.Signal(z.number())
    metered(amount: number) {
      this.wh += amount;
    }

    async run(flow: wf.ExtendedFlow<{ signals: { stopped: typeof Unplugged } }>, start: z.infer<typeof Plugged>) {
      const { sessionId } = start;
      const tariff = await flow.step('tariff', () => ({ centsPerKwh: 40, fees: [100, 25], validUntil: 1_900_000_000 }));
      const hold = await flow.step('authorise', () => ({ holdId: `H-${sessionId}`, approved: true }));
      if (!hold.approved) throw flow.failure('card declined');
      const stop = await flow.signal('stopped', { payload: Unplugged });
      const fees = stop.reason === 'power-loss' ? 0 : tariff.fees.reduce((sum, fee) => sum + fee, 0);
      const netCents = (this.wh / 1000) * tariff.centsPerKwh + (start.plan === 'basic' ? fees : 0);
      await flow.step('capture', () => world.record('capture', [hold.holdId, netCents, tariff.validUntil]));
      if (start.driver.country !== 'NL') await flow.publish(roaming, { sessionId, wh: this.wh, operator: 'NL-VLT' });
      const invoiceNumber = await flow.child(invoice, { sessionId, netCents });
      await flow.publish(receipts, { sessionId, cents: netCents });
      await flow.step('close', () => world.record('close', [sessionId, invoiceNumber]));
    }
  }

  const repair = wf.defineWorkflow({
    name: 'repair',
    version: 1,
    input: Fault,
    signals: { fixed: z.object({ technician: z.string(), minutes: z.number() }) },
    triggers: [wf.startOn(faults, { id: (fault) => fault.payload.faultId })],
    async run(flow, fault) {
      const ticket = await flow.step(
        'open-ticket',
        () => (world.record('ticket', [fault.faultId]), `T-${fault.faultId}`),
      );
      for (const channel of ['app', 'map']) {
        await flow.step(`hide-${channel}`, () => world.record('hide', [fault.stationId, channel]));
      }
      const fixed = flow.signal('fixed');
      const { winner } = await flow.race({ fixed, overdue: flow.sleep('sla', minutes(25)) });
      if (winner === 'overdue') await flow.step('escalate', () => world.record('escalate', [ticket]));
      const work = await fixed;
      await flow.sleep('observe', minutes(9));
      await flow.step('close-ticket', () => world.record('repaired', [ticket, work.technician, work.minutes]));
    },
  });

  const settlement = wf.defineWorkflow({
    name: 'settlement',
    version: 1,
    input: z.object({ network: z.string() }),
    async run(flow, { network }) {
      const time = wf.scheduledTime(flow);
      const partners = await flow.step('partners', () => ['ionic', 'fastway', 'amper']);
      for (const partner of partners) {
        await flow.step('settle', () => world.record('settle', [network, partner, time]));
        await flow.sleep('pace', minutes(8));
      }
    },
  });

  return {
    store: wf.memoryWorkflowStore(),
    definitions: [Session, invoice, repair, settlement],
    schedules: [{ workflow: 'settlement', id: 'hourly', cron: '30 * * * *', input: { network: 'hubject' } }],
  };
}

export function release(world: World): PulseworkConfig {
  const credit = defineHandler({
    name: 'credit',
    source: topUps,
    subscription: 'wallet',
    idempotent: idempotent(topUps, {
      key: (topUp) => topUp.payload.topUpId,
      scope: 'top-ups',
      store: world.idempotency,
      ttlMs: hours(24),
    }),
    handle: ({ payload }) => (world.record('credit', [payload.token, payload.cents]), success()),
  });

  @Handler({ subscription: 'back-office' })
  class BackOffice {
    @Subscribe(readings, { batch: { maxMessages: 100, maxWaitMs: 200 } })
    store(deliveries: readonly Delivery<z.infer<typeof Reading>>[]) {
      for (const { payload } of deliveries) world.record('reading', [payload.sessionId, payload.seq, payload.wh]);
      return success();
    }

    @Subscribe(receipts)
    mail({ payload }: Delivery<z.infer<typeof Receipt>>) {
      if (!world.isReady(`pdf ${payload.sessionId}`, minutes(10))) return defer(minutes(5));
      world.record('mail', [payload.sessionId, payload.cents]);
      return success();
    }

    @Subscribe(alarms)
    page({ payload }: Delivery<{ stationId: string }>) {
      world.record('page', [payload.stationId]);
      return success();
    }
  }

  return { handlers: [credit, BackOffice], workflows: workflows(world) };
}
