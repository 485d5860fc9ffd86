// A service that keeps order per key in a process of its own, to be killed. The one argument is its settings as JSON. It
// tells on standard output, synchronously, and stamps each line with a clock that all processes of a machine share.
import { Runtime } from 'pulsework';
import { wire } from 'pulsework/wire';
import { tellParent } from '../../support/process/tell-parent.js';
import { orderedHandler, settlementTeller, type OrderedSettings } from './ordered-jobs.js';

/** Longer than any run takes on a busy machine. */
const DRAIN_MS = 20_000;

function tell(line: string): void {
  tellParent(`${process.hrtime.bigint()} ${line}`);
}

const settings = JSON.parse(process.argv[2] ?? '') as OrderedSettings;
const runtime = await Runtime.start({
  transport: wire({ serviceUrl: settings.serviceUrl }),
  handlers: [orderedHandler(settings, tell)],
  plugins: [settlementTeller(tell)],
});
process.once('SIGTERM', () => void runtime.drain({ deadlineMs: DRAIN_MS }));
// Runs may have been told before; from here on SIGTERM drains.
tellParent('ready');
await runtime.closed;
