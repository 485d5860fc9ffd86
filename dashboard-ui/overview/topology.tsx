// The graph of topics, handlers and workflows. Nodes are ordinary links on top of an SVG with the edges.
import type { JSX } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { HandlerSummary, Overview } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatRate, plural } from '../frame/format.js';
import { Card } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { SCOPES, runRate } from './figures.js';
import { layOut, type EdgeKind, type Group, type Wiring, type WorkflowWiring } from './topology-layout.js';
import { retriesHref } from '../frame/handler-name.js';

const EDGES: Readonly<Record<EdgeKind, string>> = { message: 'Messages', retry: 'Retries', dead: 'Dead letters' };

/** Many groups scroll. A single tall one may take twice this height. */
const MAX_HEIGHT = 480;

interface TopologyProps {
  readonly overview: Overview;
  readonly workflows: readonly WorkflowWiring[];
}

export function Topology({ overview, workflows }: TopologyProps): JSX.Element {
  const handlers = overview.handlers.map(wiringOf);
  const graph = useRef<HTMLDivElement>(null);
  const [maxWidth, setMaxWidth] = useState(Infinity);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) =>
      requestAnimationFrame(() => setMaxWidth(Math.floor(entry?.contentRect.width ?? Infinity))),
    );
    if (graph.current !== null) observer.observe(graph.current);
    return () => observer.disconnect();
  }, []);
  const groups = useMemo(
    () => layOut(handlers, workflows, maxWidth),
    [JSON.stringify([handlers, workflows]), maxWidth],
  );
  const maxHeight = Math.max(
    MAX_HEIGHT,
    ...groups.map(({ height, scale }) => Math.min(2 * MAX_HEIGHT, Math.ceil(height * scale))),
  );
  const scope = SCOPES[overview.workerScope].toLowerCase();
  const note = usesWorkerRates(overview)
    ? `Backlog and dead letters: whole subscription. Rates and health: ${scope}.`
    : `Backlog, dead letters and rates: whole subscription.${overview.hasWorker ? ` Health: ${scope}.` : ''}`;
  return (
    <Card title="Topology" note={note} actions={<Legend />} flush>
      <div
        ref={graph}
        style={{ maxHeight: `${maxHeight}px` }}
        class="topology"
        role="group"
        aria-label="Graph of topics, handlers and workflows"
        tabIndex={0}
      >
        {groups.map(({ width, height, scale, nodes, edges }) => (
          <div
            key={nodes[0]?.id}
            class="topology-group"
            style={{ width: `${width}px`, height: `${height}px`, zoom: scale }}
          >
            <svg width={width} height={height} aria-hidden="true">
              {edges.map(({ kind, path }, i) => (
                <Edge key={i} kind={kind} path={path} />
              ))}
            </svg>
            {nodes.map((node) => (
              <Node key={node.id} node={node} overview={overview} />
            ))}
          </div>
        ))}
      </div>
    </Card>
  );
}

function usesWorkerRates({ hasWorker, brokerStats }: Overview): boolean {
  return hasWorker && brokerStats !== 'available';
}

/** Also defines the arrowheads. */
function Legend(): JSX.Element {
  return (
    <div class="topology-legend" aria-hidden="true">
      {Object.entries(EDGES).map(([kind, label]) => (
        <span key={kind}>
          <svg width="28" height="10">
            <marker
              id={`arrow-${kind}`}
              class={`edge-${kind}`}
              viewBox="0 0 6 6"
              refX="6"
              refY="3"
              markerWidth="4.5"
              markerHeight="4.5"
              orient="auto-start-reverse"
            >
              <path d="M0,0 L6,3 L0,6 Z" fill="currentColor" />
            </marker>
            <Edge kind={kind} path="M0,5 H28" />
          </svg>
          {label}
        </span>
      ))}
    </div>
  );
}

function Edge({ kind, path }: { readonly kind: string; readonly path: string }): JSX.Element {
  const arrow = `url(#arrow-${kind})`;
  return (
    <path class={`edge edge-${kind}`} d={path} marker-end={arrow} marker-start={kind === 'retry' ? arrow : undefined} />
  );
}

function Node({ node, overview }: { readonly node: Group['nodes'][number]; readonly overview: Overview }): JSX.Element {
  const { kind, name, label, box } = node;
  const style = Object.fromEntries(Object.entries(box).map(([property, value]) => [property, `${value}px`]));
  if (kind === 'workflow') return <WorkflowNode node={node} overview={overview} style={style} />;
  const handler = overview.handlers.find((each) => each.name === name);
  if (kind === 'topic' || handler === undefined) {
    const published = overview.publishedPerSecond[name];
    return (
      <div class="node node-topic" style={style} title={name}>
        <span>{label}</span>
        {published !== undefined && <small>{formatRate(published)}</small>}
      </div>
    );
  }
  const { deadLetters = 0, status } = handler;
  if (kind === 'retry') return <RetryNode handler={handler} style={style} />;
  if (kind === 'dead') {
    return (
      <a
        class="node node-dead node-error"
        style={style}
        title={handler.deadLetterTopics.join('\n')}
        href={href(['dead-letters'], { handler: name })}
      >
        <small>{plural(deadLetters, 'dead letter')}</small>
      </a>
    );
  }
  return (
    <a
      class={`node node-handler node-${status.level}`}
      style={style}
      title={`${name}: ${status.label}`}
      href={href(['handlers', name])}
    >
      <strong>{label}</strong>
      <small>{captionOf(handler, overview)}</small>
    </a>
  );
}

function RetryNode({
  handler,
  style,
}: {
  readonly handler: HandlerSummary;
  readonly style: Record<string, string>;
}): JSX.Element {
  const { retryTopics, subscription, worker } = handler;
  const inWorkers = (worker?.workers ?? 1) > 1 ? 'in workers' : 'in worker';
  const isOnFormerTopic = (subscription?.retryBacklog ?? 0) > 0;
  const place = retryTopics.length > 0 ? 'on topic' : isOnFormerTopic ? 'waiting' : inWorkers;
  return (
    <a
      href={retriesHref(handler.name)}
      class="node node-retry node-warning"
      style={style}
      title={retryTopics.join('\n')}
    >
      <small>
        {plural(retryCountOf(handler), 'retry', 'retries')} {place}
      </small>
    </a>
  );
}

interface WorkflowNodeProps {
  readonly node: Group['nodes'][number];
  readonly overview: Overview;
  readonly style: Record<string, string>;
}

function WorkflowNode({ node: { name, label }, overview, style }: WorkflowNodeProps): JSX.Element {
  const counts = overview.workflows.find((each) => each.name === name)?.counts;
  const { running = 0, ...troubled } = counts ?? {};
  // The most serious problem comes first.
  const problem = overview.attention.find(({ target }) => target?.view === 'workflows' && target.workflow === name);
  const isTroubled = Object.keys(troubled).length > 0;
  const level = isTroubled ? 'error' : (problem?.level ?? (counts === undefined ? 'unknown' : 'ok'));
  const queued = overview.waiting.find((row) => row.name === name && row.reason === 'limit')?.count ?? 0;
  const caption = Object.entries({ ...troubled, running: running - queued, ...(queued > 0 && { queued }) }).map(
    ([status, count]) => `${formatCount(count)} ${status}`,
  );
  return (
    <a
      class={`node node-workflow node-${level}`}
      style={style}
      title={problem?.title}
      href={href(['workflows'], { name })}
    >
      <strong>{label}</strong>
      <small>{counts === undefined ? 'Unknown' : caption.join(' · ')}</small>
    </a>
  );
}

/** Retries and dead letters get a node only while there are some. */
function wiringOf(handler: HandlerSummary): Wiring {
  const { name, label, workflow, sources, outputs, deadLetterTopics, deadLetters = 0 } = handler;
  return {
    name,
    label,
    workflow,
    sources,
    outputs,
    deadLetterTopics,
    showsRetries: retryCountOf(handler) > 0,
    showsDeadLetters: deadLetters > 0,
  };
}

function retryCountOf({ retryTopics, subscription, worker }: HandlerSummary): number {
  return (subscription?.retryBacklog ?? 0) + (retryTopics.length > 0 ? 0 : (worker?.waitingRetries ?? 0));
}

function captionOf({ status, worker, subscription }: HandlerSummary, overview: Overview): string {
  const perSecond = usesWorkerRates(overview) ? runRate(worker) : subscription?.deliveredPerSecond;
  const activity = status.level === 'ok' && perSecond !== undefined ? formatRate(perSecond) : status.label;
  return subscription?.backlog === undefined ? activity : `${activity} · backlog ${formatCount(subscription.backlog)}`;
}
