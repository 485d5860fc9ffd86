// All campaigns, in the order in which `--help` lists them.
import { batchedRetriesCampaign } from './batched-retries/batched-retries-campaign.js';
import { dashboardCampaign } from './dashboard/dashboard-campaign.js';
import { databaseFaultsCampaign } from './database-faults/database-faults-campaign.js';
import { deadLettersCampaign } from './dead-letters/dead-letters-campaign.js';
import { deploymentsCampaign } from './deployments/deployments-campaign.js';
import { brokerScaleCampaign } from './broker-scale/broker-scale-campaign.js';
import type { Campaign } from './campaign.js';
import { transactionUnloadsCampaign } from './transaction-unloads/transaction-unloads-campaign.js';
import { clusterCampaign } from './cluster/cluster-campaign.js';
import { conformanceCampaign } from './conformance/conformance-campaign.js';
import { crashCampaign } from './crash/crash-campaign.js';
import { exactlyOnceCampaign } from './exactly-once/exactly-once-campaign.js';
import { durableKillsCampaign } from './durable-kills/durable-kills-campaign.js';
import { faultsCampaign } from './faults/faults-campaign.js';
import { differentialCampaign } from './differential/differential-campaign.js';
import { killCampaign } from './kill/kill-campaign.js';
import { loadBalanceCampaign } from './load-balance/load-balance-campaign.js';
import { slowJobsCampaign } from './load-balance/slow-jobs-campaign.js';
import { longOutagesCampaign } from './long-outages/long-outages-campaign.js';
import { nackScheduleCampaign } from './nack-schedule/nack-schedule-campaign.js';
import { optionPairsCampaign } from './option-pairs/option-pairs-campaign.js';
import { orderingModelCampaign } from './ordering-model/ordering-model-campaign.js';
import { otelLinesCampaign } from './otel-lines/otel-lines-campaign.js';
import { orderingKillsCampaign } from './ordering-kills/ordering-kills-campaign.js';
import { queryPlansCampaign } from './query-plans/query-plans-campaign.js';
import { outboxKillsCampaign } from './outbox-kills/outbox-kills-campaign.js';
import { outageCampaign } from './outage/outage-campaign.js';
import { redeliveryDelayCampaign } from './redelivery-delay/redelivery-delay-campaign.js';
import { retryRulesCampaign } from './retry-rules/retry-rules-campaign.js';
import { consumersCampaign } from './consumers/consumers-campaign.js';
import { scalableTopicsCampaign } from './scalable-topics/scalable-topics-campaign.js';
import { soakCampaign } from './soak/soak-campaign.js';
import { transactionKillsCampaign } from './transaction-kills/transaction-kills-campaign.js';
import { transactionsCampaign } from './transactions/transactions-campaign.js';
import { wireCutsCampaign } from './wire-cuts/wire-cuts-campaign.js';
import { workflowCrashesCampaign } from './workflow-crashes/workflow-crashes-campaign.js';
import { workflowKillsCampaign } from './workflow-kills/workflow-kills-campaign.js';
import { workflowProgramsCampaign } from './workflow-programs/workflow-programs-campaign.js';
import { workflowRetriesCampaign } from './workflow-retries/workflow-retries-campaign.js';

export const CAMPAIGNS: readonly Campaign[] = [
  conformanceCampaign,
  crashCampaign,
  faultsCampaign,
  retryRulesCampaign,
  longOutagesCampaign,
  loadBalanceCampaign,
  killCampaign,
  durableKillsCampaign,
  orderingKillsCampaign,
  outboxKillsCampaign,
  databaseFaultsCampaign,
  queryPlansCampaign,
  exactlyOnceCampaign,
  wireCutsCampaign,
  clusterCampaign,
  scalableTopicsCampaign,
  deploymentsCampaign,
  transactionUnloadsCampaign,
  batchedRetriesCampaign,
  deadLettersCampaign,
  dashboardCampaign,
  differentialCampaign,
  optionPairsCampaign,
  orderingModelCampaign,
  transactionsCampaign,
  transactionKillsCampaign,
  workflowCrashesCampaign,
  workflowKillsCampaign,
  workflowProgramsCampaign,
  workflowRetriesCampaign,
  nackScheduleCampaign,
  otelLinesCampaign,
  outageCampaign,
  redeliveryDelayCampaign,
  slowJobsCampaign,
  brokerScaleCampaign,
  consumersCampaign,
  soakCampaign,
];
