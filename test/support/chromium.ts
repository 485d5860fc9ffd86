// Starts the machine's Chromium, with no network access beyond loopback.
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Browser } from 'playwright-core';

export const NO_CHROMIUM = 'Chromium is not on PATH; install it or set CHROMIUM_PATH';
const FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-proxy-server',
  '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost',
];

/** Returns undefined without Chromium, or throws if PULSEWORK_REQUIRE_BROWSER is 1. */
export async function launchChromium(): Promise<Browser | undefined> {
  const executablePath = findChromium();
  if (executablePath === undefined) return undefined;
  const { chromium } = await import('playwright-core');
  return chromium.launch({ executablePath, args: FLAGS });
}

function findChromium(): string | undefined {
  const { CHROMIUM_PATH, PATH = '', PULSEWORK_REQUIRE_BROWSER } = process.env;
  const names = ['chromium', 'chromium-browser', 'google-chrome'];
  const candidates = names.flatMap((name) => PATH.split(delimiter).map((folder) => join(folder, name)));
  const found = CHROMIUM_PATH ?? candidates.find((path) => existsSync(path));
  if (found === undefined && PULSEWORK_REQUIRE_BROWSER === '1') throw new Error(NO_CHROMIUM);
  return found;
}
