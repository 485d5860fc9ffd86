// The Java half of frame-scenarios.ts. Each scenario takes three arguments: its name, a service URL and a topic.
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.*;

public class FrameScenarios {
  public static void main(String[] args) throws Exception {
    for (int at = 0; at < args.length; at += 3) {
      try (PulsarClient client = PulsarClient.builder().serviceUrl(args[at + 1]).build()) {
        run(args[at], client, args[at + 2]);
      }
    }
    System.exit(0);
  }

  static void run(String scenario, PulsarClient client, String topic) throws Exception {
    ProducerBuilder<byte[]> single = client.newProducer().topic(topic).producerName("p").enableBatching(false);
    ProducerBuilder<byte[]> batched = single.clone().enableBatching(true).batchingMaxMessages(3)
        .batchingMaxPublishDelay(1, TimeUnit.MINUTES);
    ConsumerBuilder<byte[]> consumers = client.newConsumer().topic(topic).subscriptionName("s").consumerName("c")
        .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).isAckReceiptEnabled(true)
        .acknowledgmentGroupTime(0, TimeUnit.SECONDS).enableBatchIndexAcknowledgment(true)
        .negativeAckRedeliveryDelay(1, TimeUnit.MILLISECONDS);
    ReaderBuilder<byte[]> readers = client.newReader().topic(topic).readerName("c");
    switch (scenario) {
      case "single" -> publishThree(single);
      case "batch" -> publishThree(batched);
      case "keyBatch" -> publishThree(batched.batcherBuilder(BatcherBuilder.KEY_BASED));
      case "options" -> single.accessMode(ProducerAccessMode.Exclusive).property("a", "b").create().newMessage()
          .keyBytes(new byte[] {1}).orderingKey(new byte[] {2}).deliverAt(5000).replicationClusters(List.of("x"))
          .value(new byte[1]).send();
      case "compression" -> single.compressionType(CompressionType.ZLIB).create().send(new byte[10000]);
      case "chunks" -> single.enableChunking(true).chunkMaxMessageSize(1024).create().send(new byte[2500]);
      case "schema" -> client.newProducer(Schema.STRING).topic(topic).producerName("p").enableBatching(false).create()
          .send("a");
      case "shared" -> {
        publishThree(single);
        Consumer<byte[]> consumer = consumers.subscriptionType(SubscriptionType.Shared).priorityLevel(1)
            .property("a", "b").subscriptionProperties(Map.of("c", "d")).subscribe();
        consumer.acknowledge(consumer.receive());
        consumer.negativeAcknowledge(consumer.receive());
        consumer.receive();
        consumer.receive();
      }
      case "keyShared" -> {
        publishThree(batched);
        Consumer<byte[]> consumer = consumers.subscriptionType(SubscriptionType.Key_Shared)
            .keySharedPolicy(KeySharedPolicy.stickyHashRange().ranges(Range.of(0, 65535))).subscribe();
        for (int count = 0; count < 3; count++) consumer.acknowledge(consumer.receive());
      }
      case "failover" -> {
        publishThree(single);
        Consumer<byte[]> consumer = consumers.subscriptionType(SubscriptionType.Failover).subscribe();
        consumer.acknowledgeCumulative(consumer.receive());
        consumer.getLastMessageIds();
      }
      case "seekToId" -> {
        MessageId last = publishThree(batched);
        consumers.subscribe().seek(last);
      }
      case "seekToTime" -> {
        publishThree(single);
        consumers.subscribe().seek(5000);
      }
      case "latestReader" -> readers.startMessageId(MessageId.latest).create().hasMessageAvailable();
      case "compactedReader" -> readers.startMessageId(MessageId.earliest).readCompacted(true).create()
          .hasMessageAvailable();
      case "idReader" -> readers.startMessageId(publishThree(single)).create().hasMessageAvailable();
      default -> throw new IllegalArgumentException(scenario);
    }
  }

  static MessageId publishThree(ProducerBuilder<byte[]> builder) throws Exception {
    try (Producer<byte[]> producer = builder.create()) {
      producer.newMessage().key("k").property("a", "b").eventTime(7).value(new byte[] {1}).sendAsync();
      producer.newMessage().key("k").value(new byte[0]).sendAsync();
      return producer.newMessage().key("k").value(null).sendAsync().get();
    }
  }
}
