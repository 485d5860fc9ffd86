// The traffic of the charging network, and 60 deploys of it.
import { inside, safe, unsafe, type Deploy, type Round } from './round.js';

const DECLINE = "if (!hold.approved) throw flow.failure('card declined');";
const OBSERVE = "await flow.sleep('observe', minutes(9));";
const NUMBER = "const number = await flow.step('number', () => `INV-${bill.sessionId}`);";
const DISPUTE = "await flow.sleep('dispute-window', minutes(14));";

const deploys: Deploy[] = [
  unsafe(
    'number invoices after the dispute window',
    /number|dispute-window/,
    [NUMBER, ''],
    [DISPUTE, `${DISPUTE} ${NUMBER}`],
  ),
  unsafe('hide stations in one more channel', /hide-/, ["['app', 'map']", "['app', 'partners', 'map']"]),
  unsafe('put the partner in the step name', /settle/, ["step('settle'", 'step(`settle-${partner}`']),
  unsafe('rename a timer', /observe/, ["'observe'", "'burn-in'"]),
  unsafe(
    'replace the race by a timeout',
    /sla|race|fixed/,
    ["const fixed = flow.signal('fixed');", ''],
    [
      "const { winner } = await flow.race({ fixed, overdue: flow.sleep('sla', minutes(25)) });",
      "const early = await flow.signal('fixed', { timeoutMs: minutes(25) });",
    ],
    ["winner === 'overdue'", '!early'],
    ['await fixed;', "early ?? (await flow.signal('fixed'));"],
  ),
  unsafe('send roaming records for all drivers', /roaming|publish/, ["if (start.driver.country !== 'NL') ", '']),
  unsafe('detach the invoice', /invoice/, [
    'await flow.child(invoice, { sessionId, netCents })',
    '(await flow.startChild(invoice, { sessionId, netCents })).id',
  ]),
  unsafe(
    'turn the approval into a status',
    /authorise|status/,
    ['approved: true', "status: 'approved'"],
    ['!hold.approved', "hold.status !== 'approved'"],
  ),
  unsafe(
    'give fees a label',
    /tariff|fees/,
    ['[100, 25]', "[{ name: 'start', cents: 100 }, { name: 'green', cents: 25 }]"],
    ['sum + fee,', 'sum + fee.cents,'],
  ),
  unsafe(
    'add a minimum price to the tariff',
    /tariff|minimumCents/,
    ['centsPerKwh: 40,', 'centsPerKwh: 40, minimumCents: 50,'],
    ['(this.wh / 1000) * tariff.centsPerKwh', 'Math.max(tariff.minimumCents, (this.wh / 1000) * tariff.centsPerKwh)'],
  ),
  inside('rename the hold id', ['holdId', 'paymentRef']),
  inside(
    'return a ticket object',
    ['`T-${fault.faultId}`)', '{ key: `T-${fault.faultId}` })'],
    ['[ticket]', '[ticket.key]'],
    ['[ticket,', '[ticket.key,'],
  ),
  inside(
    'return partners with their ids',
    ["['ionic', 'fastway', 'amper']", "['ionic', 'fastway', 'amper'].map((name, id) => ({ id, name }))"],
    ['network, partner, time', 'network, partner.name, time'],
  ),
  safe(
    'return an object from the child, and read it in the parent',
    ['return number;', 'return { number };'],
    ['const invoiceNumber =', 'const { number: invoiceNumber } ='],
  ),
  unsafe(
    'move the tax into the parent',
    /invoice|netCents/,
    ['Math.round(bill.netCents * VAT)', 'Math.round(bill.grossCents)'],
    ['netCents: z.number()', 'grossCents: z.number()'],
    ['{ sessionId, netCents }', '{ sessionId, grossCents: netCents * VAT }'],
  ),
  unsafe(
    'signal kilowatt hours',
    /metered|readings/,
    ['reading.payload.wh', 'reading.payload.wh / 1000'],
    ['this.wh += amount', 'this.wh += amount * 1000'],
  ),
  unsafe(
    'signal the whole reading',
    /metered/,
    ['payload: (reading) => reading.payload.wh,', ''],
    ['Signal(z.number())', 'Signal(Reading)'],
    ['+= amount', '+= amount.wh'],
  ),
  unsafe('rename a signal method', /metered/, ['metered', 'addReading']),
  unsafe('rename the stop signal', /stopped/, ['stopped', 'ended']),
  safe('require a signal field that no step reads', [
    'minutes: z.number() }',
    'minutes: z.number(), parts: z.array(z.string()) }',
  ]),
  unsafe('identify repairs by station', /\bids?\b/, ['=> fault.payload.faultId', '=> fault.payload.stationId']),
  unsafe('lower-case the session ids', /\bids?\b/, ['.payload.sessionId', '.payload.sessionId.toLowerCase()']),
  unsafe('rename a workflow', /repair/, ["name: 'repair'", "name: 'work-order'"]),
  unsafe('rename the topic of a trigger', /faults/, ["'faults'", "'station-faults'"]),
  unsafe(
    'flatten the driver',
    /country|driver/,
    ['driver: z.object({ token: z.string(), country: z.string() })', 'token: z.string(), country: z.string()'],
    ['start.driver.country', 'start.country'],
  ),
  unsafe('make fault codes strings', /code/, ['code: z.number()', 'code: z.string()']),
  unsafe('require the detail of a fault', /detail/, ['z.string().optional()', 'z.string()']),
  unsafe('reject unknown fields', /firmware|nrecognized/, [
    'const Reading = z.object',
    'const Reading = z.strictObject',
  ]),
  unsafe('validate the time of a top-up', /\bat\b.*(ISO|date)|(ISO|date).*\bat\b/, [
    'at: z.string()',
    'at: z.iso.datetime()',
  ]),
  unsafe('change the default plan', /"plan"/, ["default('basic')", "default('flex')"]),
  unsafe(
    'rename a field of a deferred message',
    /cents/i,
    ['sessionId: z.string(), cents', 'sessionId: z.string(), totalCents'],
    ['cents: netCents', 'totalCents: netCents'],
    ['payload.sessionId, payload.cents', 'payload.sessionId, payload.totalCents'],
  ),
  unsafe('rename a field of the roaming record', /roaming-records/, ['operator', 'operatorId']),
  unsafe('drop a topic from a list', /alarms-south/, [", topic<{ stationId: string }>('alarms-south')", '']),
  unsafe('rename the idempotency scope', /scope/, ["scope: 'top-ups'", "scope: 'wallet-top-ups'"]),
  unsafe('key top-ups by token', /\bkeys?\b/, ['=> topUp.payload.topUpId', '=> topUp.payload.token']),
  unsafe(
    'remove the duplicate protection',
    /idempoten|duplicate/,
    ['idempotent: idempotent(', '...(false && idempotent('],
    ['hours(24),\n    })', 'hours(24) }))'],
  ),
  unsafe('write the schedule in six fields', /hourly|cron/, ["'30 * * * *'", "'30 * * * * *'"]),
  unsafe('lose the schedule', /hourly/, ['schedules: [{', 'schedules: [], // [{']),
  unsafe('give the session timeout in minutes', /time out/, ['hours(3)', 'minutes(3)']),
  inside('store readings in kilowatt hours', ['payload.seq, payload.wh]', 'payload.seq, payload.wh / 1000]']),

  safe('rename the workflow class', ['class Session', 'class ChargingSession'], ['[Session,', '[ChargingSession,']),
  safe('rename a field of the class', ['  wh = 0', '  energy = 0'], ['this.wh', 'this.energy']),
  safe(
    'destructure a step result',
    ['const hold =', 'const { holdId, approved } ='],
    ['hold.approved', 'approved'],
    ['hold.holdId', 'holdId'],
  ),
  safe(
    'read a new result field with a fallback',
    ['centsPerKwh: 40,', 'centsPerKwh: 40, discount: 0,'],
    ['* tariff.centsPerKwh', '* tariff.centsPerKwh - (tariff.discount ?? 0)'],
  ),
  safe('make a step asynchronous', ["'partners', () =>", "'partners', async () =>"]),
  safe('destructure in a trigger', ['(stop) => stop.payload.sessionId', '({ payload }) => payload.sessionId']),
  safe(
    'move a duration into a constant',
    ['minutes(14)', 'DISPUTE_MS'],
    ['const VAT', 'const DISPUTE_MS = 14 * 60_000;\nconst VAT'],
  ),
  safe('shorten a timer a little', ['minutes(9)', 'minutes(7)']),
  safe('add a step after the last wait', [OBSERVE, `${OBSERVE} await flow.step('self-test', () => true);`]),
  safe(
    'patch in a fraud check',
    ['input: Plugged,', "input: Plugged, patches: { current: ['fraud'] },"],
    [DECLINE, `${DECLINE} if (flow.patched('fraud')) await flow.step('fraud', () => 0);`],
  ),
  safe('add a compensation', ['approved: true }));', 'approved: true }), { compensate: () => undefined });']),
  safe('add an optional signal field', ['minutes: z.number() }', 'minutes: z.number(), note: z.string().optional() }']),
  safe('add a stop reason', ["'power-loss']", "'power-loss', 'remote']"]),
  unsafe('drop an unused input field', /connector/, ['  connector: z.number(),\n', '']),
  safe('require integers that are integers', ['seq: z.number()', 'seq: z.int().nonnegative()']),
  safe('enlarge the batches', ['maxMessages: 100', 'maxMessages: 500']),
  safe('rename a handler with its own scope', ["name: 'credit'", "name: 'credit-wallet'"]),
  safe('add a topic to a list', ["('alarms-south')]", "('alarms-south'), topic('alarms-west')]"]),
  safe('give the schedule an overlap rule', ["id: 'hourly',", "id: 'hourly', overlap: 'skip',"]),
  safe('allow longer sessions', ['hours(3)', 'hours(12)']),
];

export const chargingRound: Round = {
  source: new URL('charging.ts', import.meta.url),
  outputs: ['roaming-records'],
  deploys,
  act(fleet, client, number, age) {
    const sessionId = `S-${number}`;
    const stationId = `ST-${number % 5}`;
    const faultId = `F-${number}`;
    const driver = { token: `card-${number % 6}`, country: number % 3 === 0 ? 'DE' : 'NL' };
    const byKey = { key: sessionId };
    if (age === 0) return fleet.publish('plugged', { sessionId, stationId, connector: 1, driver }, byKey);
    if (age === 1) {
      return fleet.publish('faults', { faultId, stationId, code: 17, ...(number % 2 === 0 && { detail: 'RCD' }) });
    }
    // The payment provider repeats each webhook.
    if (age === 2 || age === 17) {
      return fleet.publish('top-ups', {
        topUpId: `U-${number}`,
        token: driver.token,
        cents: 2_000,
        at: '2030-01-01 10:00',
      });
    }
    if (age === 3) {
      return fleet.publish(number % 2 === 0 ? 'alarms-north' : 'alarms-south', { stationId: `${stationId}/${number}` });
    }
    if (age === 6 || age === 12 || age === 18) {
      return fleet.publish('readings', { sessionId, seq: age, wh: 4_000, firmware: '2.1' }, byKey);
    }
    if (age === 26) {
      return fleet.publish('unplugged', { sessionId, reason: ['driver', 'full', 'power-loss'][number % 3] }, byKey);
    }
    if (age === (number % 2 === 0 ? 15 : 35)) {
      return client.signal('repair', faultId, 'fixed', { technician: 'Cy', minutes: 20 });
    }
    return undefined;
  },
};
