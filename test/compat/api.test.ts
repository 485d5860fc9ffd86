// Users call the released API and implement its interfaces, so members are never removed and new ones are optional.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { ROOT } from '../architecture/source-files.js';
import { apiMembers } from './api-members.js';
import { RELEASES, releaseFile } from './stored-data.js';

let listed: Record<string, string> | undefined;

it.each(RELEASES)(
  'the API still has every export and member of release %s, and its interfaces require no new member',
  (release) => {
    const released = JSON.parse(readFileSync(releaseFile(release, 'api.json'), 'utf8')) as Record<string, string>;
    const current = (listed ??= apiMembers(ROOT));

    const breaks = Object.entries(released).flatMap(([name, members]) => {
      const before = members.split(' ').filter(Boolean);
      const now = current[name]?.split(' ');
      if (now === undefined) return [`${name} is missing`];
      const required = name.includes(' type ') ? now.filter((member) => /[^?]$/.test(member)) : [];
      return [
        ...before.filter((member) => !now.includes(member)).map((member) => `${name}.${member} is missing`),
        ...required.filter((member) => !before.includes(member)).map((member) => `${name}.${member} is newly required`),
      ];
    });

    expect(breaks).toEqual([]);
  },
);
