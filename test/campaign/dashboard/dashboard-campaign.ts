// `dashboard`: the first pages and the memory of a dashboard with many dead letters and workflows.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { launchChromium } from '../../support/chromium.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { sharedBroker, type SharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import type { Campaign, Choices } from '../campaign.js';
import { Incident } from '../dead-letters/incident.js';
import type { ServerReport } from './server.js';
import { browseWorkflows, fillWorkflows } from './workflows.js';

const MAX_MEGABYTES = 300;
/** A smaller backlog may be read completely before the first page is drawn. */
const FULL_SIZE = 100_000;
const STEP_LIMIT_MS = 600_000;

class DashboardCampaign implements Campaign {
  readonly name = 'dashboard';
  readonly says = 'with many dead letters and workflows, first pages need no full scan and the server stays small';
  readonly defaultRuns = 1;
  readonly runLimitMs = 1_800_000;
  readonly choices = { size: [String(FULL_SIZE), '2000'] };
  readonly #figures: string[] = [];
  readonly #violations: string[] = [];
  #broker: SharedBroker | undefined;
  #browser: Browser | undefined;

  async setUp(): Promise<string | undefined> {
    this.#browser = await launchChromium();
    if (this.#browser === undefined) return 'Chromium is not on PATH';
    this.#broker = await sharedBroker();
    return this.#broker.cannotStart;
  }

  async run(_seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const address = this.#broker?.address;
    if (address === undefined || this.#browser === undefined) throw new Error('call setUp first');
    const size = Number(choices['size']);
    // Without --enable-source-maps, which would add the map to the measured memory.
    const program = (await bundledProgram('test/campaign/dashboard/server.ts')).slice(-1);
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-dashboard-'));
    const incident = new Incident(new SharedPulsar(address), [], '');
    const page = await this.#browser.newPage({ locale: 'en-US' });
    page.setDefaultTimeout(size < FULL_SIZE ? 60_000 : STEP_LIMIT_MS);
    let server: ChildProcess | undefined;
    try {
      await incident.fill(size);
      await fillWorkflows(folder, size);
      const args = [...program, address.serviceUrl, incident.source, folder, String(size)];
      server = spawn(process.execPath, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
      await page.goto((await this.#measure(server, 'at the start')).signInUrl!);
      const { firstPageMs } = await browseWorkflows(page);
      this.#record(`first workflows after ${firstPageMs.toFixed(0)} ms`, true);
      await this.#browseLetters(page, incident, size);
      await this.#measure(server, 'after browsing');
      await this.#redrive(page, size / 2);
      const { handled } = await this.#measure(server, 'after the redrive');
      this.#record(`the handler ran for ${handled} letters`, handled === size / 2);
      return this.#violations.splice(0);
    } finally {
      if (server?.kill('SIGKILL') === true) await once(server, 'exit');
      await page.close();
      await incident.close();
      rmSync(folder, { recursive: true });
    }
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  async tearDown(): Promise<void> {
    await this.#browser?.close();
    await this.#broker?.release();
  }

  async #browseLetters(page: Page, incident: Incident, size: number): Promise<void> {
    let elapsed = stopwatch();
    await openLetters(page);
    const shown = parseInt((await page.getByText(/ in \d groups?/).innerText()).replaceAll(',', ''));
    this.#record(`first dead letters after ${elapsed()} with ${shown} read`, shown < FULL_SIZE);
    await page.getByText(`${size.toLocaleString('en-US')} letters in 3 groups`).waitFor();
    this.#record(`all counted after ${elapsed()}`, true);
    await page.getByRole('row', { name: 'redriven' }).getByRole('link').click();
    await page.getByRole('button', { name: 'Last' }).click();
    await page
      .getByRole('row', { name: `k${size - 2}` })
      .getByRole('link')
      .click();
    elapsed = stopwatch();
    await page.getByText(`"n": ${size - 2}`).waitFor();
    this.#record(`the last letter opened in ${elapsed()}`, true);
    await openLetters(page);
    await page.getByRole('searchbox').fill(`k${size - 1}`);
    await page.keyboard.press('Enter');
    await page.getByRole('row', { name: `k${size - 1}` }).waitFor();
    const delivered = await incident.delivered();
    this.#record(`browsing read ${delivered} letters`, delivered < 1.5 * size);
  }

  async #redrive(page: Page, count: number): Promise<void> {
    const letters = `${count.toLocaleString('en-US')} letters`;
    await openLetters(page);
    await page.getByRole('row', { name: 'redriven' }).getByRole('link').click();
    await page.getByRole('button', { name: 'Redrive group' }).click();
    await page.getByRole('button', { name: `Redrive ${letters}` }).click();
    const elapsed = stopwatch();
    await page.getByText('Succeeded').waitFor();
    this.#record(`the redrive took ${elapsed()}`, true);
    await openLetters(page);
    await page.getByText(`${letters} in 2 groups`).waitFor();
  }

  async #measure(server: ChildProcess, when: string): Promise<ServerReport> {
    server.send('report');
    const [report] = (await once(server, 'message', { signal: AbortSignal.timeout(STEP_LIMIT_MS) })) as [ServerReport];
    this.#record(`${report.megabytes.toFixed(0)} MB ${when}`, report.megabytes < MAX_MEGABYTES);
    return report;
  }

  #record(figure: string, isAcceptable: boolean): void {
    this.#figures.push(figure);
    if (!isAcceptable) this.#violations.push(figure);
  }
}

function openLetters(page: Page): Promise<void> {
  return page.getByRole('navigation').getByRole('link', { name: 'Dead letters' }).click();
}

function stopwatch(): () => string {
  const startMs = performance.now();
  return () => `${(performance.now() - startMs).toFixed(0)} ms`;
}

export const dashboardCampaign: Campaign = new DashboardCampaign();
