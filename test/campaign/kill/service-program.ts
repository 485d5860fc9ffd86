// A service in a process of its own, to be killed: `service-process.ts` starts it. The one argument is its settings as JSON.
// It tells on standard output, synchronously: what was told has left this process, however it ends.
import { Runtime } from 'pulsework';
import { fileAttemptStore } from 'pulsework/file';
import { wire } from 'pulsework/wire';
import { tellParent } from '../../support/process/tell-parent.js';
import { wireOptionsFor } from '../../support/servers/real-pulsar/proxy/proxy-access.js';
import { serviceHandler, type ServiceSettings } from './service-jobs.js';

const DRAIN_MS = 2_000;

const settings = JSON.parse(process.argv[2] ?? '') as ServiceSettings;
const { serviceUrl, proxy, attempts } = settings;
const runtime = await Runtime.start({
  transport: wire(proxy === undefined ? { serviceUrl } : wireOptionsFor(proxy)),
  handlers: [serviceHandler(settings, tellParent)],
  ...(attempts === undefined ? {} : { attemptStore: fileAttemptStore({ path: attempts }) }),
});
process.once('SIGTERM', () => void runtime.drain({ deadlineMs: DRAIN_MS }));
tellParent('ready');
await runtime.closed;
