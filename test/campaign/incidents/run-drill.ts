// Sets up the site of one drill, runs the drill, and cleans up.
import { inspect } from 'node:util';
import type { Drill } from './drill.js';
import { Ledger } from './ledger.js';
import type { Block } from './page.js';
import { createProject } from './projects.js';
import { serversFor, type SharedServers } from './servers.js';
import { Site } from './site.js';

/** @returns what went wrong, with the last commands and warnings, or undefined if the drill passed */
export async function runDrill(
  page: string,
  drill: Drill,
  shared: SharedServers,
  onPaste: (block: Block) => void,
): Promise<string | undefined> {
  const cleanUps: (() => unknown)[] = [];
  const atEnd = (undo: () => unknown): void => void cleanUps.unshift(undo);
  let site: Site | undefined;
  try {
    const servers = await serversFor(drill, shared, atEnd);
    const ledger = await Ledger.start();
    atEnd(() => ledger.stop());
    site = new Site({ page, folder: await createProject(drill.service, page), servers, ledger, onPaste, atEnd });
    await drill.run(site);
    await site.auditHealthyWork();
    return undefined;
  } catch (error) {
    return [inspect(error), ...(site === undefined ? [] : evidenceOf(site))].join('\n');
  } finally {
    for (const undo of cleanUps) await Promise.allSettled([(async () => undo())()]);
  }
}

function evidenceOf({ transcript, workers }: Site): string[] {
  const warnings = workers.flatMap(({ log }) => log).filter((line) => !line.includes('"level":"info"'));
  return [...transcript.slice(-6), ...warnings.slice(-6).map((line) => `a worker logged ${line.slice(0, 500)}`)];
}
