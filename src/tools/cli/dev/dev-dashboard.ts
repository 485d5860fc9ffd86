// Adds the dashboard to the worker of `pulsework dev`. Its port and token are saved, so open tabs survive a restart.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { toError } from '../../../core/base/errors.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { Cli } from '../cli.js';
import { DEV_FOLDER, createDevFolder } from './dev-address.js';

interface SavedPortAndToken {
  readonly port: number;
  readonly token: string;
}

const ADDRESS_FILE = join(DEV_FOLDER, 'dashboard.json');

/** Keeps the options of a dashboard that the config already has. */
export async function withDevDashboard(
  cli: Cli,
  plugins: readonly Plugin[],
  port: number | true,
): Promise<readonly Plugin[]> {
  // Loaded here, so that a production worker does not load the dashboard.
  const { DashboardPlugin } = await import('../../dashboard/dashboard-plugin.js');
  const { randomToken } = await import('../../dashboard/dashboard-options.js');
  const configured = plugins.find(({ name }) => name === 'dashboard');
  if (configured !== undefined && !(configured instanceof DashboardPlugin)) return plugins;
  const saved = readAddress(cli);
  const token = saved?.token ?? randomToken();
  const wanted = port === true ? configured?.options.port : port;
  const announce = (link: string): void => {
    saveAddress(cli, { port: Number(new URL(plugin.url ?? link).port), token });
    cli.out.printLine(`Dashboard at ${link}`);
  };
  // Port 0 also keeps the port that it got the first time.
  const options = { ...configured?.options, port: wanted || undefined };
  const plugin = new DashboardPlugin(options, {
    preferredPort: saved?.port ?? wanted,
    generatedToken: token,
    announce,
  });
  return [...plugins.filter((each) => each !== configured), plugin];
}

function readAddress({ host }: Cli): SavedPortAndToken | undefined {
  try {
    const { port, token } = JSON.parse(readFileSync(join(host.cwd, ADDRESS_FILE), 'utf8')) as Record<string, unknown>;
    return typeof port === 'number' && typeof token === 'string' && token.length >= 16 ? { port, token } : undefined;
  } catch {
    return undefined;
  }
}

function saveAddress({ host, out }: Cli, address: SavedPortAndToken): void {
  try {
    createDevFolder(host.cwd);
    writeFileSync(join(host.cwd, ADDRESS_FILE), JSON.stringify(address), { mode: 0o600 });
  } catch (error) {
    out.printToStderr(`warning: the dashboard's link will change at each restart: ${toError(error).message}`);
  }
}
