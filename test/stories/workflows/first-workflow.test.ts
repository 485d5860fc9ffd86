// The first workflows of the tutorial and of docs/guides/workflows/workflows.md, on three workers.
import 'reflect-metadata';
import * as inversify from 'inversify';
import { days, minutes, seconds } from 'pulsework';
import { defineConfig, type PulseworkConfig } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { crashAll } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

let printed: string[];
const output = { log: (line: string) => void printed.push(line) };

beforeEach(() => {
  printed = [];
});

it("the guide's trial closes its account after a crash, and opens it once", async () => {
  const modules = {
    'pulsework/operations': { defineConfig },
    'pulsework/sqlite': { sqliteWorkflowStore: () => memoryWorkflowStore() },
  };
  const sample = loadRecipe('workflows', 'config.ts', { console: output }, modules) as { default: PulseworkConfig };
  const fleet = await startFleet(sample.default);
  await fleet.workflows.start('trial', { id: 'ann', input: 'ann' });
  await fleet.advanceBy(minutes(1));

  await crashAll(fleet);
  await fleet.advanceBy(days(14));

  expect(printed).toEqual(['opened an account for ann', 'closed account-ann']);
});

it("the tutorial's order ships within a minute of a crash, and is packed once", async () => {
  class Courier {
    ship = (orderId: string) => output.log(`shipped ${orderId}`);
  }
  const { Shipping } = loadRecipe('getting-started', 'shipping.ts', { console: output, Courier }, { inversify }) as {
    Shipping: new (courier: Courier) => { run(): Promise<void> };
  };
  const fleet = await startFleet({ ...running(Shipping), resolve: () => new Shipping(new Courier()) });
  await fleet.workflows.start('shipping', { id: 'A-3', input: { orderId: 'A-3' } });
  await fleet.advanceBy(seconds(1));
  expect(printed).toEqual(['packed A-3']);

  await crashAll(fleet);
  await fleet.advanceBy(minutes(1));

  expect(printed).toEqual(['packed A-3', 'shipped A-3']);
});
