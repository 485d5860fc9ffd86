// A process that delays the answers of PostgreSQL. Its arguments are the server's URL and the delay in milliseconds.
import { connect, createServer, type AddressInfo } from 'node:net';
import { relay } from '../harness/delayed-relay.js';

process.on('disconnect', () => process.exit());
const url = new URL(process.argv[2] ?? '');
const delayMs = Number(process.argv[3]);
const target = { host: url.hostname, port: Number(url.port || 5432), noDelay: true };
const server = createServer({ noDelay: true }, (client) => {
  const database = client.pipe(connect(target));
  relay(database, client, delayMs);
  client.on('error', () => database.destroy());
});
server.listen(0, '127.0.0.1', () => {
  url.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  process.send?.(url.href);
});
