// Loopback ports that fail in one way each. They stay open until the process ends.
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { HttpService } from './servers/http-service.js';
import { freePorts } from './servers/real-pulsar/free-ports.js';
import { HOST, ignore } from './trials.js';

/** Lets a client that waits for a greeting finish connecting. */
const GREETING_WAIT_MS = 100;

export async function tcpPort(onConnection: (socket: Socket) => void): Promise<number> {
  const server = createServer((socket) => onConnection(socket.on('error', ignore).resume()));
  await once(server.listen(0, HOST), 'listening');
  return (server.address() as AddressInfo).port;
}

export async function refusingPort(): Promise<number> {
  const [port = 0] = await freePorts(1);
  return port;
}

export const closingPort = (): Promise<number> => tcpPort((socket) => setTimeout(() => socket.end(), GREETING_WAIT_MS));

export const resettingPort = (): Promise<number> =>
  tcpPort((socket) => setTimeout(() => socket.resetAndDestroy(), GREETING_WAIT_MS));

export const silentPort = (): Promise<number> => tcpPort(ignore);

export async function httpPort(behaviour: HttpService['behaviour'], responseBody = ''): Promise<number> {
  const service = await HttpService.start();
  service.behaviour = behaviour;
  service.responseBody = responseBody;
  return service.port;
}

export const LOST_SERVERS: readonly (readonly [fault: string, open: () => Promise<number>])[] = [
  ['a refused connection', refusingPort],
  ['a closed connection', closingPort],
  ['a reset connection', resettingPort],
];
