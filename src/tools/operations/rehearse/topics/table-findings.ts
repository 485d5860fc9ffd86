// Decodes the latest value of each key of each table with the new schemas, and compares its size with the new limit.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import { keyAsString } from '../../../../core/message/message-key.js';
import { DecodeFailure } from '../../../../handlers/base/payload.js';
import { composeReceiveHooks } from '../../../../handlers/hooks/receive-hooks.js';
import type { TablePlan } from '../../../../handlers/plan/table-plans.js';
import { redactAndTruncate } from '../../../../handlers/status/display-text.js';
import { LOAD_OVERSHOOT, TableContents } from '../../../../handlers/tables/table-contents.js';
import { createTableDecoder } from '../../../../handlers/tables/table-decoder.js';
import { TableFeed } from '../../../../handlers/tables/table-feed.js';
import type { Inspection } from '../../messages/inspection.js';
import { acceptNameOf } from '../base/acceptance.js';
import { FieldUsage, renameFindings } from '../base/field-usage.js';
import { existingTopics } from '../base/live-subscriptions.js';
import { addToTally, failedCheck, type Tally } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';

const check = 'messages';

export async function checkTableValues(inspection: Inspection): Promise<RehearsalFinding[]> {
  const findings: RehearsalFinding[] = [];
  for (const plan of inspection.start.tables) {
    try {
      if ((await existingTopics([plan.topic], inspection)).length > 0) {
        findings.push(...(await checkTable(plan, inspection)));
      }
    } catch (error) {
      findings.push(failedCheck(check, `the values of table ${plan.topic}`, error));
    }
  }
  return findings;
}

async function checkTable(plan: TablePlan, inspection: Inspection): Promise<RehearsalFinding[]> {
  const { topic, table } = plan;
  const { transport, clock, start } = inspection;
  const ended = new AbortController();
  const signal = AbortSignal.any([inspection.signal, ended.signal]);
  const restorePayload = composeReceiveHooks('table', start.plugins, []);
  const fields = new FieldUsage();
  const watchedTopic = { ...table.topic, schema: fields.watching(table.topic.schema) };
  const watched = Object.create(table, { topic: { value: watchedTopic } }) as typeof table;
  const decode = createTableDecoder({ ...plan, table: watched }, { registry: transport, restorePayload, signal });
  const contents = new TableContents(topic);
  const idByFailure = new WeakMap<DecodeFailure, string>();
  // The embedded broker begins to compact a topic at the first such read, and a rehearsal changes nothing.
  const options = { readCompacted: transport.name !== 'embedded', deliverUnreadable: true };
  const reader = await transport.reader?.(topic, 'earliest', undefined, options);
  if (reader === undefined) return [];
  const feed = new TableFeed({
    reader,
    signal,
    clock,
    idleTimeoutMs: start.options.callTimeoutMs,
    onFailed: (error) => ended.abort(error),
    async apply(message) {
      const key = keyAsString(message.key);
      if (key === undefined) return;
      const value = await decode(message);
      if (value instanceof DecodeFailure) idByFailure.set(value, formatMessageId(message.id));
      // Only the size of a valid value matters.
      contents.set(key, value === undefined || value instanceof DecodeFailure ? value : true, message);
      if (contents.bytes > table.maxBytes * LOAD_OVERSHOOT) ended.abort();
    },
  });
  try {
    await feed.catchUp();
  } catch (error) {
    if (contents.bytes <= table.maxBytes) throw error;
  } finally {
    await feed.close();
  }
  if (contents.bytes > table.maxBytes) {
    const message = `the worker would not start: table ${topic} exceeds "maxBytes" (${table.maxBytes})`;
    return [{ check, status: 'error', message, fix: 'raise "maxBytes", or delete keys and compact the topic' }];
  }
  const tally: Tally<'table'> = {};
  for (const [, failure] of contents.invalidValues()) {
    addToTally(
      tally,
      'table',
      { id: idByFailure.get(failure) ?? '', cause: redactAndTruncate(failure.error.message, start.plans) },
      undefined,
    );
  }
  const total = pluralizeCount(contents.size + contents.invalidKeyCount, 'key');
  const rejections = Object.values(tally).map(({ cause, count, examples }): RehearsalFinding => ({
    check,
    status: 'error',
    count,
    examples,
    message: `table ${topic} would reject the values of ${count.toLocaleString('en-US')} of ${total}: ${cause}`,
    fix: 'accept the old form too, or first publish a valid value or a tombstone for each key',
    acceptName: acceptNameOf('table', topic),
  }));
  return [...rejections, ...renameFindings(fields, 'the table', `values of ${topic}`, undefined)];
}
