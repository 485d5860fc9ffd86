// The latest time during which one of the auditor's consumers was disconnected. The Java client can reconnect long after
// the workers, and that delay must not count as their stall.

final class ConsumerOutage {
    /** Messages that waited for the consumer arrive within this time of its reconnect. */
    private static final long CATCH_UP_MS = 2_000;

    private boolean wasConnected = true;
    private long fromMs;
    private long untilMs;

    synchronized void sample(boolean isConnected, long nowMs) {
        if (!isConnected && wasConnected) fromMs = nowMs;
        if (!isConnected) untilMs = nowMs;
        wasConnected = isConnected;
    }

    /** The earliest time at which the message could have arrived without the outage. */
    synchronized long arrivalMs(long publishTimeMs, long nowMs) {
        return nowMs - untilMs > CATCH_UP_MS ? nowMs : Math.max(publishTimeMs, fromMs);
    }
}
