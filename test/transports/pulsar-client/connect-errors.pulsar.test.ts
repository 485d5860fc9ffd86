// The cause and the remedy in the error of a real addon that cannot connect.
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { pulsar as official, type PulsarOptions } from 'pulsework/pulsar';
import { expect, onTestFinished } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import { SILENT } from '../../support/pulsar-client/message-kit.js';
import { freePorts } from '../../support/servers/real-pulsar/free-ports.js';

async function expectConnectError(options: PulsarOptions, text: RegExp): Promise<void> {
  const transport = closedAfterTest(official({ ...options, operationTimeoutMs: 1_000, logger: SILENT }));

  await expect(transport.publisher('persistent://public/default/orders')).rejects.toMatchObject({
    code: 'CONNECTION_LOST',
    retriable: true,
    message: expect.stringMatching(text) as unknown,
  });
}

async function urlOfServer(onData: (socket: Socket) => void): Promise<string> {
  const server = createServer((socket) => socket.once('data', () => onData(socket)).on('error', () => undefined));
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `pulsar://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const urlOfDroppingServer = () => urlOfServer((socket) => socket.destroy());

test('a closed port is reported with its cause and a remedy', async ({ module }) => {
  const [port] = await freePorts(1);

  await expectConnectError(
    { module, serviceUrl: `pulsar://127.0.0.1:${port}` },
    /Connection refused; check the service URL/,
  );
});

test('a port that drops the connection is not reported as rejected credentials', async ({ module }) => {
  await expectConnectError({ module, serviceUrl: await urlOfDroppingServer() }, /TimeOut; check the service URL/);
});

test('a port that never answers is not reported as rejected credentials', async ({ module }) => {
  const serviceUrl = await urlOfServer(() => undefined);

  await expectConnectError({ module, serviceUrl, connectTimeoutMs: 100 }, /was not established.*check the service URL/);
});

test('the closed port of another transport is not reported as the cause', async ({ module }) => {
  const serviceUrl = await urlOfDroppingServer();
  const [port] = await freePorts(1);

  await Promise.all([
    expectConnectError({ module, serviceUrl }, /TimeOut; check the service URL/),
    expectConnectError({ module, serviceUrl: `pulsar://127.0.0.1:${port}` }, /Connection refused/),
  ]);
});

test('a certificate file in UTF-16, which only the built-in client reads, is named as the cause', async ({
  module,
}) => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-official-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const tls = { trustCertsFilePath: join(folder, 'ca.pem') };
  writeFileSync(tls.trustCertsFilePath, `\uFEFF${rootCertificates[0]}`, 'utf16le');
  const [port] = await freePorts(1);

  await expectConnectError(
    { module, serviceUrl: `pulsar+ssl://127.0.0.1:${port}`, tls },
    /no certificate.*save the certificate authority as a PEM file in UTF-8/,
  );
});
