// The broker calls that can fail while a message is settled, and how logs and traces describe each.
import type { TransactionCall } from '../../ports/telemetry.js';
import { TRANSACTION_CALL_DESCRIPTIONS } from '../publish/transaction-runner.js';

export type SettlementCall =
  | TransactionCall
  | 'acknowledge'
  | 'publish-output'
  | 'publish-dead-letter'
  | 'publish-retry-letter'
  | 'publish-step-failure';

export const SETTLEMENT_CALL_DESCRIPTIONS: Readonly<Record<SettlementCall, string>> = {
  ...TRANSACTION_CALL_DESCRIPTIONS,
  acknowledge: 'acknowledging',
  'publish-output': 'publishing',
  'publish-dead-letter': 'publishing the dead letter',
  'publish-retry-letter': 'publishing the retry letter',
  'publish-step-failure': 'publishing the failure of a remote step',
};
