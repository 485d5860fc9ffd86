// Compares the table of effects with the orders that were placed.
import { MAX_PACKING, SLEEP_MS, TICK_MS, fateOf } from './workload.js';

export interface Effect {
  /** The order, or the time of a tick. */
  readonly id: number;
  readonly step: string;
  /** The idempotency key of a workflow step. */
  readonly key: string;
  readonly at: Date;
}

export interface Expectation {
  readonly orders: readonly number[];
  readonly endMs: number;
  /** After a kill, an effect outside a transaction may repeat with the same key. */
  readonly hasKills: boolean;
}

const STEPS_BY_FATE = {
  rejected: ['mail', 'reject'],
  cancelled: ['charge', 'mail', 'release', 'reserve'],
  shipped: ['charge', 'close box', 'mail', 'open box', 'reserve', 'ship'],
};
const DELIVERY_STEPS = ['insure', 'remind'];
const TRANSACTIONAL_STEPS = ['charge', 'insure'];

/** @param all oldest first */
export function checkEffects(all: readonly Effect[], { orders, endMs, hasKills }: Expectation): string[] {
  const isFirst = (effect: Effect) =>
    effect === all.find(({ id, step, key }) => id === effect.id && step === effect.step && key === effect.key);
  const effects = all.filter((effect) => !hasKills || TRANSACTIONAL_STEPS.includes(effect.step) || isFirst(effect));
  return [
    ...orders.flatMap((order) => checkOrder(effects, order)),
    ...checkLimit(effects),
    ...checkTicks(effects, endMs),
  ];
}

function checkOrder(effects: readonly Effect[], order: number): string[] {
  const own = effects.filter(({ id }) => id === order);
  const steps = own.map(({ step }) => step);
  const timeOf = (step: string) => Number(own[steps.indexOf(step)]?.at);
  if (steps.toSorted().join() !== [...STEPS_BY_FATE[fateOf(order)], ...DELIVERY_STEPS].toSorted().join()) {
    return [`order ${order} must be ${fateOf(order)}, but has the effects [${steps.join(', ')}]`];
  }
  return timeOf('open box') - timeOf('reserve') < SLEEP_MS ? [`order ${order} woke early`] : [];
}

function checkLimit(effects: readonly Effect[]): string[] {
  const open = new Set<number>();
  return effects.flatMap(({ id, step }) => {
    if (step === 'close box') open.delete(id);
    return step === 'open box' && open.add(id).size > MAX_PACKING
      ? `orders ${[...open].join(', ')} were packed at once`
      : [];
  });
}

function checkTicks(effects: readonly Effect[], endMs: number): string[] {
  const ticks = effects.filter(({ step }) => step === 'tick').map(({ id }) => id);
  const violations: string[] = [];
  for (let tickMs = Math.min(endMs, ...ticks); tickMs <= endMs; tickMs += TICK_MS) {
    const count = ticks.filter((each) => each === tickMs).length;
    if (count !== 1) violations.push(`the tick of ${new Date(tickMs).toISOString()} ran ${count} times`);
  }
  return violations;
}
