// The latest time during which one of the auditor's consumers could not receive, which must not count as a stall of the
// workers. The Java client can reconnect long after them. A broker that has loaded a topic also confirms their publishes,
// but delivers nothing until it has recovered the topic's transaction buffer.

import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

final class ConsumerOutage {
    /** Messages that waited for the consumer arrive within this time of its reconnect. */
    private static final long CATCH_UP_MS = 2_000;

    /** The request since the last reconnect. The broker answers it once the transaction buffer has recovered. */
    private CompletableFuture<?> lastMessageId = CompletableFuture.completedFuture(null);
    private boolean couldReceive = true;
    private long fromMs;
    private long untilMs;

    synchronized void sample(boolean isConnected, Supplier<CompletableFuture<?>> requestLastMessageId, long nowMs) {
        if (!isConnected) lastMessageId = null;
        else if (lastMessageId == null || lastMessageId.isCompletedExceptionally()) lastMessageId = requestLastMessageId.get();
        boolean canReceive = isConnected && lastMessageId.isDone() && !lastMessageId.isCompletedExceptionally();
        if (!canReceive && couldReceive) fromMs = nowMs;
        if (!canReceive) untilMs = nowMs;
        couldReceive = canReceive;
    }

    /** The earliest time at which the message could have arrived without the outage. */
    synchronized long arrivalMs(long publishTimeMs, long nowMs) {
        return nowMs - untilMs > CATCH_UP_MS ? nowMs : Math.max(publishTimeMs, fromMs);
    }
}
