// A life of the service of `kills-life.ts`, to be killed. It tells on standard output, synchronously: what was told has left this
// process, however it ends.
import { tellParent } from '../../support/process/tell-parent.js';
import { KillsLife } from './kills-life.js';
import type { KillsSettings } from './kills-settings.js';

const settings = JSON.parse(process.argv[2] ?? '') as KillsSettings;
const life = new KillsLife(settings, tellParent);
await life.open();
const [first = ''] = settings.plan.outputs;
life.work();
await Promise.all([life.publishJobs(), life.tellAll(first)]);
await life.idle();
tellParent('idle');
// Until it is killed.
setInterval(() => undefined, 1_000);
