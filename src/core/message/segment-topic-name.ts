// Names of segments, the parts of a scalable topic: `segment://tenant/namespace/topic/0000-7fff-3` holds the keys whose hashes
// lie in the range, both ends included, and has a number of its own (T-48).
import { PulseworkError } from '../base/errors.js';

export interface SegmentTopicName {
  readonly tenant: string;
  readonly namespace: string;
  /** The parent topic, without tenant and namespace. */
  readonly topic: string;
  /** 0 to 65,535, as is `hashEnd`. */
  readonly hashStart: number;
  readonly hashEnd: number;
  readonly segmentId: number;
}

const SEGMENT_DOMAIN = 'segment://';

/** Whether a full topic name has the segment domain. */
export function isSegmentTopic(name: string): boolean {
  // JavaScript callers may pass a non-string. Topic name validation reports that error.
  return typeof (name as unknown) === 'string' && name.startsWith(SEGMENT_DOMAIN);
}

/** Formats the hashes as four hexadecimal digits and the segment id without padding. */
export function formatSegmentTopicName(name: SegmentTopicName): string {
  return `${SEGMENT_DOMAIN}${name.tenant}/${name.namespace}/${name.topic}/${segmentDescriptor(name)}`;
}

/** The last part of a segment's name, such as `0000-7fff-3`. */
export function segmentDescriptor(segment: Pick<SegmentTopicName, 'hashStart' | 'hashEnd' | 'segmentId'>): string {
  return `${formatHashHex(segment.hashStart)}-${formatHashHex(segment.hashEnd)}-${segment.segmentId}`;
}

/** @throws PulseworkError TOPIC_NAME_INVALID */
export function parseSegmentTopicName(name: string): SegmentTopicName {
  if (!isSegmentTopic(name)) {
    throw invalidSegmentNameError(`Invalid segment topic name: it must start with ${SEGMENT_DOMAIN}. Got: ${name}`);
  }
  const [tenant = '', namespace = '', ...local] = name.slice(SEGMENT_DOMAIN.length).split('/');
  const descriptor = local.pop() ?? '';
  const topic = local.join('/');
  if (tenant === '' || namespace === '' || topic === '' || descriptor === '') {
    const expected = "local name must contain '<parent-topic>/<hashStart>-<hashEnd>-<segmentId>'";
    throw invalidSegmentNameError(`Invalid segment topic name: ${expected}. Got: ${name}`);
  }
  return { tenant, namespace, topic, ...parseDescriptor(descriptor) };
}

function parseDescriptor(descriptor: string): Pick<SegmentTopicName, 'hashStart' | 'hashEnd' | 'segmentId'> {
  const match = /^([0-9a-f]{1,4})-([0-9a-f]{1,4})-(\d+)$/i.exec(descriptor);
  const hashStart = parseInt(match?.[1] ?? '', 16);
  const hashEnd = parseInt(match?.[2] ?? '', 16);
  const segmentId = Number(match?.[3]);
  if (match === null || hashStart > hashEnd || !Number.isSafeInteger(segmentId)) {
    throw invalidSegmentNameError(
      `Invalid segment descriptor: expected '<hexStart>-<hexEnd>-<segmentId>', got: '${descriptor}'`,
    );
  }
  return { hashStart, hashEnd, segmentId };
}

function formatHashHex(hash: number): string {
  return hash.toString(16).padStart(4, '0');
}

function invalidSegmentNameError(text: string): PulseworkError {
  return new PulseworkError('TOPIC_NAME_INVALID', text);
}
