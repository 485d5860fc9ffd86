// What a drill's service gets from its site. This file runs in the workers and the commands.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import pg from 'pg';
import { poison } from 'pulsework';
import type { ExtendedStep } from 'pulsework/workflow';

/** The name that the drill gave to the deployed code. */
export const RELEASE = process.env['RELEASE'] ?? 'first';

/** Idle connections do not keep a command from exiting. */
export const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'], allowExitOnIdle: true }).on(
  'error',
  () => undefined,
);

/** The part of the config that all services share. */
export const SITE_CONFIG = { namespace: process.env['SITE_NAMESPACE']!, status: true, onStop: () => pool.end() };

/** Has an effect in the ledger. @throws if the drill has disturbed the action */
export async function call(action: string, id: string, detail = '', signal?: AbortSignal): Promise<void> {
  const response = await fetch(ledgerUrl({ action, id, detail }), { method: 'POST', signal: signal ?? null });
  await response.text();
  if (!response.ok) throw new Error(`${action} has failed`);
}

/** A provider that fails this call has done nothing, and says so at the step's last attempt. */
export function callOrRefuse(
  action: string,
  id: string,
  { idempotencyKey, attempt }: ExtendedStep,
  lastAttempt: number,
) {
  return call(action, id, idempotencyKey).catch((error: unknown) => {
    if (attempt < lastAttempt) throw error;
    return poison(error as Error);
  });
}

/** Asks the ledger what has happened, as a service asks its provider. */
export async function effectsOf(id: string): Promise<string[]> {
  return (await (await fetch(ledgerUrl({ id }))).json()) as string[];
}

/**
 * Imports the sample of the drill's page that begins with the comment `// NAME.ts`.
 * @param declared the values that the sample only declares
 */
export async function importSample<Exports>(name: string, declared: object = {}): Promise<Exports> {
  Object.assign(globalThis, declared);
  return (await import(pathToFileURL(join(process.cwd(), `${name}.mjs`)).href)) as Exports;
}

function ledgerUrl(query: Record<string, string>): string {
  return `${process.env['LEDGER_URL']}?${new URLSearchParams(query).toString()}`;
}
