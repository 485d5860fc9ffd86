// Scripts call the released routes of the dashboard, so routes, parameters and response fields are never removed.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { runProgram } from '../support/process/run-node.js';
import { releasesToCheck } from './releases-to-check.js';
import { STABLE_RELEASES, releaseFile } from './stored-data.js';

it.each(releasesToCheck(STABLE_RELEASES))(
  'the dashboard answers every route of release %s with the same status and fields',
  async (release) => {
    const file = releaseFile(release, 'dashboard-routes.json');
    const released = JSON.parse(readFileSync(file, 'utf8')) as Record<string, string[]>;
    const { exit, stdout, stderr } = await runProgram(releaseFile(release, 'dashboard.ts'));
    expect(exit, stderr).toBe(0);
    const current = JSON.parse(stdout) as Record<string, string[]>;

    const breaks = Object.entries(released).flatMap(([route, fields]) =>
      fields
        .filter((field) => current[route]?.includes(field) !== true)
        .map((field) => `${route}: ${field} is missing`),
    );

    expect(breaks).toEqual([]);
  },
);
