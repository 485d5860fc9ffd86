// The ways in which a user starts with Pulsework. A case throws at the first command that fails.
import { readdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { PostgresServer } from '../../support/servers/postgres/postgres-server.js';
import { tryClients } from './clients.js';
import type { NewestLab } from './newest-lab.js';
import { followTutorial } from './tutorial.js';

/** The README's commands for a clone. The later cases install the tarball that they create. */
async function freshClone(lab: NewestLab): Promise<void> {
  const clone = join(lab.newFolder('clone'), 'pulsework');
  const project = join(clone, '../my-worker');
  await lab.run(lab.folder, `git clone -q "${await lab.repository()}" "${clone}"`);
  await lab.expectOutput(clone, 'npm ci && npm start', /redeliveries-exhausted: 2/);
  await lab.run(clone, 'npm run create -- ../my-worker');
  lab.tarball ??= join(
    project,
    readdirSync(project).find((name) => name.endsWith('.tgz'))!,
  );
  await lab.expectOutput(project, 'npm run check && npm test', /pass [1-9]/);
}

/** `--strict-allow-scripts` rejects a package with an install script. */
async function newModuleProject(lab: NewestLab, name: string): Promise<string> {
  const project = lab.newFolder(name);
  await lab.run(project, `npm init -y && npm pkg set type=module`);
  await lab.run(project, `npm install --strict-allow-scripts "${await lab.packed()}"`);
  await lab.installNewest(project, ['typescript', '@types/node', 'zod']);
  await lab.run(project, 'npx --no -- tsc --init --types node');
  return project;
}

async function tscInit(lab: NewestLab): Promise<void> {
  const project = await newModuleProject(lab, 'tsc-init');
  lab.addFiles(project, 'shared', 'tsc-init');
  await lab.expectOutput(project, 'npx --no -- tsc && node --test src/functions-test.js', /pass 1/);
  // With the target "esnext" of `tsc --init`, standard decorators compile but stay in the output.
  await lab.expectOutput(project, 'npx --no -- tsc --experimentalDecorators && node --test src/*-test.js', /pass 2/);
}

async function nestjs(lab: NewestLab): Promise<void> {
  const parent = lab.newFolder('nestjs');
  const project = join(parent, 'shop');
  await lab.run(
    parent,
    'npx --yes @nestjs/cli@latest new shop --package-manager npm --skip-git --skip-install < /dev/null',
  );
  await lab.run(project, `npm install --ignore-scripts "${await lab.packed()}"`);
  await lab.installNewest(project, ['@nestjs/common', '@nestjs/core', 'zod']);
  lab.addFiles(project, 'shared', 'nestjs');
  renameSync(join(project, 'src/orders-spec.ts'), join(project, 'src/orders.spec.ts'));
  await lab.expectOutput(project, 'npm run build && node dist/orders-main.js', /^parcel-A-1$/m);
  await lab.expectOutput(project, 'npm test -- orders', /1 passed/);
}

/** Prisma is no peer, because `fromPrisma` imports nothing. The client of its version 8 is a package of its own. */
async function prisma(lab: NewestLab): Promise<void> {
  const project = await newModuleProject(lab, 'prisma');
  await lab.installNewest(project, ['@prisma/orm-postgres', 'pg', '@types/pg']);
  lab.addFiles(project, 'prisma');
  const server = await PostgresServer.start();
  try {
    const command = 'npx --no -- tsc && node --test src/outbox-test.js';
    await lab.expectOutput(project, command, /pass [1-9]/, { DATABASE_URL: server.url });
  } finally {
    await server.stop();
  }
}

export const CASES: Readonly<Record<string, (lab: NewestLab) => Promise<void>>> = {
  clone: freshClone,
  tarball: async (lab) => followTutorial(lab, 'tarball', await lab.packed()),
  git: async (lab) => followTutorial(lab, 'git', `git+${pathToFileURL(await lab.repository()).href}`),
  'tsc-init': tscInit,
  nestjs,
  prisma,
  clients: async (lab) => tryClients(lab, await newModuleProject(lab, 'clients')),
};
