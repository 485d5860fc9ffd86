// A second worker process. Its arguments are the engine and the schema, and each message from the parent is a load to run.
import { startDbosWithQueue, startPulsework } from './chain-engines.js';
import { runLoad, type Load } from './chain-load.js';

process.on('disconnect', () => process.exit());
const [engineName, schema = ''] = process.argv.slice(2);
const engine = await (engineName === 'DBOS'
  ? startDbosWithQueue(schema)
  : startPulsework(schema, engineName === 'other build' ? engineName : 'this build'));
process.on('message', (load: Load) => void runLoad(engine, load).then((result) => process.send?.(result)));
process.send?.('ready');
