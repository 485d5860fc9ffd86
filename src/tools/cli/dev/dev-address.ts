// The file through which other commands find a `pulsework dev` that runs in the same folder.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';

export const DEV_FOLDER = '.pulsework';
export const DEV_BROKER_FOLDER: string = join(DEV_FOLDER, 'broker');
/** Tells the application's code that it works with the development broker. */
export const DEV_VARIABLE = 'PULSEWORK_DEV';

export function createDevFolder(cwd: string): void {
  mkdirSync(join(cwd, DEV_FOLDER), { recursive: true });
  writeFileSync(join(cwd, DEV_FOLDER, '.gitignore'), '*\n');
}

/** @returns a function that removes the file. */
export function writeDevBrokerUrlFile(cwd: string, url: string): () => void {
  const path = join(cwd, DEV_FOLDER, 'dev.json');
  createDevFolder(cwd);
  writeFileSync(path, JSON.stringify({ url, pid: process.pid }));
  return () => rmSync(path, { force: true });
}

export function readRunningDevBrokerUrl(cwd: string): string | undefined {
  try {
    const text = readFileSync(join(cwd, DEV_FOLDER, 'dev.json'), 'utf8');
    const { url, pid } = JSON.parse(text) as { readonly url: string; readonly pid: number };
    // Signal 0 only tests that the process exists.
    process.kill(pid, 0);
    return url;
  } catch {
    return undefined;
  }
}

/** Without an address, a command that needs no broker works on the data that `dev` has left. */
export function isDevBroker(cwd: string, url: string | undefined): boolean {
  if (url === undefined) return existsSync(join(cwd, DEV_BROKER_FOLDER));
  return url.replace('//localhost:', '//127.0.0.1:').replace(/\/$/, '') === readRunningDevBrokerUrl(cwd);
}
