// The NestJS test of docs/guides/nestjs.md.
import 'reflect-metadata';
import * as assert from 'node:assert';
import * as common from '@nestjs/common';
import * as core from '@nestjs/core';
import * as embedded from 'pulsework/embedded';
import * as nestjs from 'pulsework/nestjs';
import * as testing from 'pulsework/testing';
import { expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';

it("the guide's test of a NestJS module passes", async () => {
  const tests: Promise<void>[] = [];
  const test = (_name: string, run: () => Promise<void>) => tests.push(run());

  loadRecipe(
    'nestjs',
    'billing-spec.ts',
    { test },
    {
      'node:assert': assert,
      '@nestjs/common': common,
      '@nestjs/core': core,
      'pulsework/embedded': embedded,
      'pulsework/nestjs': nestjs,
      'pulsework/testing': testing,
    },
  );

  await expect(Promise.all(tests)).resolves.toHaveLength(1);
});
