// Rehearses the deploys of a round, and carries them out under traffic.
import { readFileSync } from 'node:fs';
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import * as pulsework from 'pulsework';
import * as decorators from 'pulsework/decorators';
import { rehearse, type PulseworkConfig, type Rehearsal } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import * as workflow from 'pulsework/workflow';
import * as zod from 'zod';
import type { Edit, Round } from './round.js';
import { World, type Effect } from './world.js';

const MODULES: Record<string, unknown> = {
  pulsework,
  'pulsework/decorators': decorators,
  'pulsework/workflow': workflow,
  zod,
};
const CASE_EVERY_MINUTES = 6;
const DEPLOY_MINUTE = 95;
const FIRST_CASE_MINUTE = 18;
const LAST_CASE_MINUTE = 102;
const LAST_MINUTE = 158;
const TOLERANCE_MS = pulsework.minutes(6);

/** Compiles the edited source, so that two releases differ as two builds do. */
function build({ source }: Round, edits: readonly Edit[], world: World): PulseworkConfig {
  let text = readFileSync(source, 'utf8');
  for (const [from, to] of edits) {
    if (!text.includes(from)) throw new Error(`the source does not contain ${from}`);
    text = text.replaceAll(from, () => to);
  }
  const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } };
  const { code } = transformSync(text, { loader: 'ts', format: 'cjs', target: 'node26', tsconfigRaw });
  const module = {} as { exports: { release(world: World): PulseworkConfig } };
  Reflect.apply(compileFunction(code, ['module', 'require']), undefined, [module, (name: string) => MODULES[name]]);
  const config = module.exports.release(world);
  // Polls take most of the time of a run.
  return { ...config, workflows: { ...config.workflows!, scanIntervalMs: 60_000, leaseMs: 120_000 } };
}

/** Runs the old release until the deploy is due. Most of that time needs only one worker. */
async function startService(round: Round) {
  const world = new World();
  const before = build(round, [], world);
  const fleet = await testFleet(before, { workers: 1 });
  const startMs = fleet.clock.now();
  world.now = () => fleet.clock.now() - startMs;
  const client = await fleet.connectClient(before.workflows!.definitions);
  const refused = (error: unknown) => world.record('refused', [String(error)]);
  const recorded = new Map<string, number>();
  let minute = 0;
  async function runUntil(end: number) {
    for (; minute < end; minute++) {
      for (let began = FIRST_CASE_MINUTE; began <= Math.min(minute, LAST_CASE_MINUTE); began += CASE_EVERY_MINUTES) {
        await round.act(fleet, client, began / CASE_EVERY_MINUTES + 1, minute - began)?.catch(refused);
      }
      await fleet.advanceBy(Math.max(0, pulsework.minutes(minute + 1) - world.now()));
      for (const name of round.outputs) {
        const exists = fleet.broker.topics().some((each) => each.endsWith(`/${name}`));
        const messages = exists ? fleet.published(name) : [];
        for (const { payload } of messages.slice(recorded.get(name))) world.record(name, [payload]);
        recorded.set(name, messages.length);
      }
    }
  }
  await runUntil(DEPLOY_MINUTE - 1);
  await fleet.scale(3, before);
  return { world, before, fleet, runUntil, refused };
}

/** A rehearsal changes nothing, so one history serves all releases. */
export async function rehearseAll(round: Round, releases: readonly (readonly Edit[])[]): Promise<Rehearsal[]> {
  const { world, before, runUntil, ...service } = await startService(round);
  await using fleet = service.fleet;
  await fleet.deploy({ ...before, status: true });
  await runUntil(DEPLOY_MINUTE);
  const rehearsals: Rehearsal[] = [];
  for (const edits of releases) {
    rehearsals.push(await fleet.operate(rehearse, { ...build(round, edits, world), status: true }));
  }
  return rehearsals;
}

/** Replaces one worker each minute, so that the traffic meets both releases. */
export async function carryOut(round: Round, edits: readonly Edit[]): Promise<Effect[]> {
  const { world, runUntil, refused, ...service } = await startService(round);
  await using fleet = service.fleet;
  const after = build(round, edits, world);
  for (let replaced = 0; replaced < 3; replaced++) {
    await runUntil(DEPLOY_MINUTE + replaced);
    await fleet.deploy(after, { workers: 1 }).catch(refused);
  }
  await runUntil(LAST_MINUTE);
  return [...world.effects];
}

/** Lists the effects that are missing, extra, early or late. */
export function compareEffects(expected: readonly Effect[], actual: readonly Effect[]): string[] {
  const isSettled = (atMs: number) => atMs < pulsework.minutes(LAST_MINUTE) - TOLERANCE_MS;
  const left = [...actual];
  const differences = expected.flatMap(({ text, atMs }) => {
    const index = left.findIndex((effect) => effect.text === text);
    if (index < 0) return isSettled(atMs) ? [`missing: ${text}`] : [];
    const lateMs = left.splice(index, 1)[0]!.atMs - atMs;
    return Math.abs(lateMs) > TOLERANCE_MS ? [`${lateMs > 0 ? 'late' : 'early'}: ${text}`] : [];
  });
  return [...differences, ...left.filter(({ atMs }) => isSettled(atMs)).map(({ text }) => `extra: ${text}`)];
}
