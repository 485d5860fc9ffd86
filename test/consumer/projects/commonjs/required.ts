export { PulseworkError, idempotent, retry } from 'pulsework';
