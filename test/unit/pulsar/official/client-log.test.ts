// Which lines of the addon's process-wide log explain a transport's failed connection.
import { expect, it } from 'vitest';
import { parseConnectFailure } from '../../../../src/pulsar/official/client-log.js';

const REFUSED = 'Failed to establish connection: Connection refused';

it.each([
  ['pulsar://east:6650', REFUSED],
  ['pulsar://east/', REFUSED],
  ['pulsar://west:6650,east:6650', REFUSED],
  ['pulsar://west:6650', undefined],
  ['pulsar://north-east:6650', undefined],
  ['pulsar://east:6652', undefined],
])('for the service %s, a refusal by east:6650 gives the cause %s', (serviceUrl, cause) => {
  expect(parseConnectFailure(`[<none> -> pulsar://east:6650] ${REFUSED}`, serviceUrl)).toBe(cause);
});

it('a failed handshake is a cause, although its line does not name the service', () => {
  const line = '[127.0.0.1:44274 -> 127.0.0.1:6651] Handshake failed: wrong version number';

  expect(parseConnectFailure(line, 'pulsar+ssl://localhost:6651')).toBe('Handshake failed: wrong version number');
});
