// Loaded before any SDK. Blocks and logs every connection except those to the campaign's own servers.
import dgram from 'node:dgram';
import net from 'node:net';

const allowedPorts = process.env.ALLOWED_PORTS.split(',');

function block(target) {
  console.error(JSON.stringify({ level: 'error', message: `blocked a connection to ${target}`, isBlocked: true }));
  throw new Error(`the campaign allows no connection to ${target}`);
}

const connect = Reflect.get(net.Socket.prototype, 'connect');
net.Socket.prototype.connect = function (...args) {
  const [first, second] = args.flat();
  const { host, port, path } = typeof first === 'object' ? first : { port: first, host: second };
  if (!['127.0.0.1', 'localhost'].includes(host) || !allowedPorts.includes(String(port))) {
    block(path ?? `${host}:${port}`);
  }
  return connect.apply(this, args);
};
dgram.Socket.prototype.send = () => block('a UDP port');
