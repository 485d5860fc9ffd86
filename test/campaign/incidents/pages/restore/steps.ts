// A backup of a drill's own database, and the steps of its restore that several drills take.
import assert from 'node:assert/strict';
import { PostgresServer } from '../../../../support/servers/postgres/postgres-server.js';
import type { Site } from '../../site.js';

/** The rows of the guide's table that ask for nothing. */
const HARMLESS_LINE = /(?<=^\| [^|]*)`([^`]+)`(?=[^|]*\| Nothing)/gm;
const UNDELIVERED_SIGNAL = /dead-lettered: workflow "checkout" "(.+?)" has ended/g;

/**
 * Copies the database to a replica, which then stops following.
 * @returns a function that promotes the replica at the address of the crashed primary
 */
export async function takeBackup(site: Site): Promise<() => Promise<void>> {
  const primary = site.servers.database!;
  const replica = await PostgresServer.start();
  site.atEnd(() => replica.stop());
  await replica.follow(primary);
  await replica.crash();
  return () => replica.takeOver(primary);
}

/**
 * @returns the ids of the ended runs whose signals became dead letters
 * @throws if a command fails another message, or leaves one out for a reason that the guide does not call harmless
 */
export async function replay(site: Site, since: Date): Promise<string[]> {
  const section = site.section('Replay the messages');
  const harmless = [...section.text.matchAll(HARMLESS_LINE)].map(([, words]) => words!);
  const results = await site.paste(section.block(0), { variables: { SINCE: since.toISOString() }, mayFail: true });
  const endedRuns: string[] = [];
  for (const { output } of results) {
    const ids = [...output.matchAll(UNDELIVERED_SIGNAL)].map(([, id]) => id!);
    endedRuns.push(...ids);
    assert.match(output, new RegExp(`Replayed .* ${ids.length} failed`));
    for (const line of output.match(/^(Skipped|\d+ did not run).*/gm) ?? []) {
      assert(
        harmless.some((words) => line.includes(words)),
        `the guide does not explain "${line}"`,
      );
    }
  }
  return endedRuns;
}
