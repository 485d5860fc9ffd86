// Nodemailer, with a scripted SMTP server.
import type { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { describe } from 'node:test';
import { createTransport } from 'nodemailer';
import { LOST_SERVERS, tcpPort } from './ports.js';
import { HOST, doesNotMatch, matches } from './trials.js';

function rejectRecipients(socket: Socket): void {
  socket.write('220 ready\r\n');
  createInterface(socket).on('line', (line) =>
    socket.write(line.startsWith('RCPT') ? '550 no such user\r\n' : '250 OK\r\n'),
  );
}

function rejectAndClose(socket: Socket): void {
  socket.write('220 ready\r\n');
  createInterface(socket).on('line', (line) => {
    if (line.startsWith('MAIL')) socket.end('552 message too large');
    else socket.write('250 OK\r\n');
  });
}

function send(port: number): Promise<unknown> {
  const transport = createTransport({ host: HOST, port, name: 'localhost' });
  return transport.sendMail({ from: 'shop@example.com', to: 'nobody@example.com', text: 'Your receipt' });
}

describe('Nodemailer', () => {
  for (const [fault, open] of LOST_SERVERS) matches(fault, async () => send(await open()));
  doesNotMatch('an unknown recipient', /EENVELOPE/, async () => send(await tcpPort(rejectRecipients)));
  doesNotMatch('a rejection that closes the connection', /ECONNECTION/, async () =>
    send(await tcpPort(rejectAndClose)),
  );
});
