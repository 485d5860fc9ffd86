// Users call the released API and implement its interfaces, so members are never removed and new ones are optional.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { ROOT } from '../architecture/source-files.js';
import { apiMembers } from './api-members.js';
import { releaseFile } from './stored-data.js';

it('keeps every released export and member, and adds no required member to an interface', { timeout: 120_000 }, () => {
  const released = JSON.parse(readFileSync(releaseFile('api.json'), 'utf8')) as Record<string, string>;
  const current = apiMembers(ROOT);

  const breaks = Object.entries(released).flatMap(([name, members]) => {
    const [before, now] = [members.split(' '), current[name]?.split(' ')];
    if (now === undefined) return [`${name} is missing`];
    const required = name.includes(' type ') ? now.filter((member) => !member.endsWith('?')) : [];
    return [
      ...before.filter((member) => !now.includes(member)).map((member) => `${name}.${member} is missing`),
      ...required.filter((member) => !before.includes(member)).map((member) => `${name}.${member} is newly required`),
    ];
  });

  expect(breaks).toEqual([]);
});
