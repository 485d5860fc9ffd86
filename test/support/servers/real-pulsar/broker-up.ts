// `npm run pulsar:up`: the broker that stays until `npm run pulsar:down`. Its folder is in the clone, so that each
// clone has its own; a clone that is removed takes its broker with it.
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { BrokerFolder } from './broker-folder.js';
import type { ProxyPorts } from './broker-settings.js';

/** What a test needs to know of a broker. */
export interface PulsarAddress {
  readonly serviceUrl: string;
  readonly adminUrl: string;
  /** Where a proxy can stand in front of it; none at a broker that this harness did not start. */
  readonly proxies: readonly ProxyPorts[];
}

const STATE_FOLDER = fileURLToPath(new URL('../../../../.pulsar', import.meta.url));

/** The broker is recognised by the path on its command line, so a symbolic link has to be resolved. */
export const UP_FOLDER = new BrokerFolder(
  join(existsSync(STATE_FOLDER) ? realpathSync(STATE_FOLDER) : STATE_FOLDER, 'up'),
);

const ADDRESS_FILE = join(UP_FOLDER.path, 'address.json');

/** The broker that is up; undefined when none is. */
export function brokerThatIsUp(): PulsarAddress | undefined {
  if (UP_FOLDER.runningPid === undefined || !existsSync(ADDRESS_FILE)) return undefined;
  return JSON.parse(readFileSync(ADDRESS_FILE, 'utf8')) as PulsarAddress;
}

export function rememberAddress({ serviceUrl, adminUrl, proxies }: PulsarAddress): void {
  writeFileSync(ADDRESS_FILE, JSON.stringify({ serviceUrl, adminUrl, proxies }));
}
