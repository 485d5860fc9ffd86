// Producer access modes, shared by all clients and the embedded broker.

/**
 * Controls whether other producers may publish to the topic.
 * - `shared`: any number of shared producers.
 * - `exclusive`: fails with PRODUCER_FENCED if other producers are connected.
 * - `wait-for-exclusive`: waits until no other producer is connected.
 * - `exclusive-with-fencing`: takes over immediately. Earlier exclusive producers are fenced permanently
 *   (PRODUCER_FENCED), and shared producers while this one is connected.
 */
export type AccessMode = 'shared' | 'exclusive' | 'wait-for-exclusive' | 'exclusive-with-fencing';

export const ACCESS_MODES: readonly AccessMode[] = [
  'shared',
  'exclusive',
  'wait-for-exclusive',
  'exclusive-with-fencing',
];
