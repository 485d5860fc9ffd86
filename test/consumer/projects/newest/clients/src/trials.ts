// Declares the tests that pass a real error of a client to `ServiceOutage`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { ServiceOutage } from 'pulsework';
import { errorOf } from './servers/http-service.js';

type Call = () => PromiseLike<unknown>;

export const HOST = '127.0.0.1';
export const ignore = (): void => undefined;

export function matches(name: string, call: Call): void {
  test(`matches ${name}`, async () => {
    const error = await errorOf(call());

    assert.ok(error instanceof ServiceOutage, inspect(error));
  });
}

/** @param expected shows that the call has failed for the intended reason */
export function doesNotMatch(name: string, expected: RegExp, call: Call): void {
  test(`does not match ${name}`, async () => {
    const error = await errorOf(call());
    const text = inspect(error);

    assert.match(text, expected);
    assert.ok(!(error instanceof ServiceOutage), text);
  });
}
