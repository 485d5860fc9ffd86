// docs/guides/integrations/nestjs.md: Nest does not tell a module that the bootstrap hook of another module has failed.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { RuntimeRef, consoleLogger, minutes } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { expect, it } from 'vitest';
import { billing, collectInto } from '../support/shop.js';
import { startFleet } from '../support/story.js';

it('a process that outlives a failed bootstrap hook stops its worker', async () => {
  const config = billing(collectInto([]));
  const fleet = await startFleet(config, { workers: 1 });
  const lines: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void lines.push(line) });
  const reference = new RuntimeRef();
  const options = { ...config, transport: embedded({ broker: fleet.broker }), logger, references: [reference] };
  @Module({ imports: [PulseworkModule.forRoot(options)] })
  class AppModule {
    onApplicationBootstrap() {
      throw new Error('the cache is down');
    }
  }

  const starting = NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  await expect(starting).rejects.toThrow('the cache is down');
  const runtime = await reference.get();
  await fleet.advanceBy(minutes(1));

  expect(lines).toEqual([expect.stringContaining('because an onApplicationBootstrap hook failed')]);
  expect(runtime.state).toBe('closed');
});
