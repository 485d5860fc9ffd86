// A workflow's outgoing messages must fit the broker's current size limit, including the properties that telemetry
// adds.
import { topic } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { OutboxRowBuilder } from '../../../../../src/workflow/worker/publish/outbox-row-builder.js';

const out = topic('out');
const fullName = (name: string): string => `persistent://public/default/${name}`;
const clock = new FakeClock();

it("a workflow's outgoing message is checked against the broker's current size limit", async () => {
  let limit = 5_000;
  const rows = new OutboxRowBuilder({ clock, fullName, maxMessageBytes: () => limit }, (properties) => properties);
  const publish = { topic: out, payload: 'x'.repeat(5_000), options: {} };
  await expect(rows.buildMessageRow(publish, 'm')).rejects.toMatchObject({
    code: 'PUBLISH_REFUSED',
    message: expect.stringMatching(
      /a message of 5\d{3} bytes, including metadata, is larger than the 5000 bytes/,
    ) as unknown,
  });
  limit = 6_000;
  expect((await rows.buildMessageRow(publish, 'm')).messageId).toBe('m');
});

it("trace properties are dropped from a workflow's outgoing message if they would make it too large", async () => {
  const carried = (properties: Readonly<Record<string, string>>) => ({ ...properties, baggage: 'b'.repeat(1_000) });
  const rows = new OutboxRowBuilder({ clock, fullName, maxMessageBytes: () => 5_000 }, carried);
  const carries = async (bytes: number): Promise<boolean> => {
    const { message } = await rows.buildMessageRow({ topic: out, payload: 'x'.repeat(bytes), options: {} }, 'm');
    return 'baggage' in message.properties;
  };
  expect([await carries(3_000), await carries(4_000)]).toEqual([true, false]);
});
