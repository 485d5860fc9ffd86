// A second worker process. Its argument is the schema, and each message from the parent is a load to run.
import { startPulsework } from './chain-engines.js';
import { runLoad, type Load } from './chain-load.js';

process.on('disconnect', () => process.exit());
const engine = await startPulsework(String(process.argv[2]));
process.on('message', (load: Load) => void runLoad(engine, load).then((result) => process.send?.(result)));
process.send?.('ready');
