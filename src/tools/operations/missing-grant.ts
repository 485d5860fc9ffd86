// Recognises a request that the role may not make, and names the grant that it lacks.
import { subcodeOf } from '../../core/base/error-subcodes.js';
import { PulseworkError, TransportError } from '../../core/base/errors.js';
import { shellQuote } from '../../core/base/text.js';
import { namespaceOf } from './doctor/topic-uses.js';

export function isDenied(error: unknown): boolean {
  return (
    error instanceof PulseworkError && error.code === 'NOT_ALLOWED' && subcodeOf(error) !== 'CONNECTION_LIMIT_REACHED'
  );
}

/** The role may list a namespace with any grant on it, so this replaces no earlier grant of a role that may not. */
export function namespaceGrantCommand(namespace: string): string {
  return `pulsar-admin namespaces grant-permission ${shellQuote(namespace)} --role <role> --actions consume`;
}

export function namespaceDeniedError(namespace: string, cause: unknown): TransportError {
  const remedy = `let an administrator run: ${namespaceGrantCommand(namespace)}`;
  return deniedError(`the role may not list the topics of ${namespace}; ${remedy}`, cause);
}

export function topicDeniedError(topic: string, cause: unknown): TransportError {
  const grant = `pulsar-admin topics grant-permission ${shellQuote(topic)} --role <role> --actions consume`;
  const remedy = `let an administrator run "pulsework provision --role <role>", or for a topic outside the config: ${grant}`;
  return deniedError(`the role has no grant on ${topic}; ${remedy}`, cause);
}

/** Names a grant on the namespace, which also works once the topic is deleted. */
export function retryTopicDeniedError(topic: string): TransportError {
  const remedy = `let an administrator run: ${namespaceGrantCommand(namespaceOf(topic))}`;
  return deniedError(`the role has no grant on the earlier retry topic ${topic}, where retries may wait; ${remedy}`);
}

function deniedError(message: string, cause?: unknown): TransportError {
  return new TransportError('NOT_ALLOWED', message, { retriable: false, cause });
}
