// The `pulsar-admin` commands that both `doctor` and `provision` print.

/** Quotes `text` for a POSIX shell, if it needs that. */
export function shellWord(text: string): string {
  return /^[\w./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}

/** The command that exempts a topic from inactive topic deletion. `pulsar-admin` requires the two unused flags. */
export function keepTopicCommand(topic: string): string {
  const flags =
    '--disable-delete-while-inactive --max-inactive-duration 60s --delete-mode delete_when_no_subscriptions';
  return `pulsar-admin topicPolicies set-inactive-topic-policies ${flags} ${shellWord(topic)}`;
}
