// Workers in both regions read one replicated topic. Every sale fails once in east, and its retry must stay there.
import { consoleLogger, retryAfter, seconds, success, type Delivery } from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { notOnce } from '../drills/problems.js';
import { loadSample } from './guide.js';
import { createTenant, type Region, type Regions } from './regions.js';
import type { DrillResult } from './site.js';
import { Traffic } from './traffic.js';
import { until } from '../drills/until.js';

const SALES = Array.from({ length: 20 }, (_, at) => `sale-${at}`);

export async function bothRegionsDrill(regions: Regions): Promise<DrillResult> {
  const { east, west } = regions;
  const tenant = await createTenant(regions, true);
  const counted: Record<Region['name'], string[]> = { east: [], west: [] };
  const startWorker = ({ name, broker }: Region) => {
    const addToTotals = ({ payload, attempt }: Delivery<{ readonly orderId: string }>) => {
      if (name === 'east' && attempt === 1) return retryAfter(seconds(15));
      counted[name].push(payload.orderId);
      return success();
    };
    const sample = loadSample('Run workers in both regions', tenant, { declared: { addToTotals } });
    const config = {
      ...(sample as { readonly default: PulseworkConfig }).default,
      logger: consoleLogger({ level: 'silent' }),
    };
    return startApplication(config, wire({ serviceUrl: broker.serviceUrl }));
  };
  const workers = [await startWorker(east), await startWorker(west)];
  const traffic = new Traffic(`${tenant}/shop`, () => 0);
  try {
    for (const [at, orderId] of SALES.entries()) {
      if (at % 10 === 0) traffic.moveTo(at === 0 ? east : west);
      await traffic.publish('sales', orderId, { orderId });
    }
    await until(
      'every sale in both regions',
      () => counted.east.length >= SALES.length && counted.west.length >= SALES.length,
    );
    const retriesIn = async (region: Region) =>
      (await region.broker.admin.stats(`persistent://${tenant}/local/sales-retries`)).msgInCounter;
    const inEast = await retriesIn(east);
    const inWest = await retriesIn(west);
    const problems = [
      ...notOnce('sales were not counted once in east', SALES, counted.east),
      ...notOnce('sales were not counted once in west', SALES, counted.west),
      ...(inEast === SALES.length && inWest === 0 ? [] : [`east has ${inEast} retries, and west has ${inWest}`]),
    ];
    return { counts: { 'sales counted in both regions': SALES.length }, problems };
  } finally {
    await Promise.all([traffic.close(), ...workers.map(({ runtime }) => runtime.close())]);
  }
}
