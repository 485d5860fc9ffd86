// mysql2, with a real server.
import { describe } from 'node:test';
import { createConnection, type Connection } from 'mysql2/promise';
import { LOST_SERVERS } from './ports.js';
import { ServerProcess } from './server-process.js';
import { HOST, doesNotMatch, matches } from './trials.js';

const MAX_CONNECTIONS = 5;
const server = await ServerProcess.mysql(`--max-connections=${MAX_CONNECTIONS}`);

const connect = (port: number): Promise<Connection> => createConnection({ host: HOST, port, user: 'root' });

describe('mysql2', () => {
  for (const [fault, open] of LOST_SERVERS) matches(fault, async () => connect(await open()));
  doesNotMatch('an invalid value', /ER_DATA_OUT_OF_RANGE/, async () =>
    (await connect(server.port)).query('SELECT ~0 + 1'),
  );
  doesNotMatch('a slow query', /PROTOCOL_SEQUENCE_TIMEOUT/, async () =>
    (await connect(server.port)).query({ sql: 'SELECT SLEEP(5)', timeout: 100 }),
  );
  matches('too many connections', async () => {
    // An administrator gets one connection more.
    for (let count = 0; count < MAX_CONNECTIONS + 2; count++) await connect(server.port);
  });
});
