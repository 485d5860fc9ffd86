// Writes and reads one sample value per schema with the Java client. Speaks the JSON lines of peer.ts.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.Field;
import com.google.protobuf.Option;
import com.google.protobuf.Struct;
import com.google.protobuf.Value;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.apache.avro.reflect.AvroSchema;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.schema.SchemaDefinition;
import org.apache.pulsar.common.schema.KeyValue;
import org.apache.pulsar.common.schema.KeyValueEncodingType;

public class SchemaPeer {
  public enum Status { NEW, PAID }

  public static class Order {
    public long id;
    public String note;
    public Status status;
    public Instant placedAt;
    public LocalDate dueOn;
    @AvroSchema("{\"type\":\"bytes\",\"logicalType\":\"decimal\",\"precision\":24,\"scale\":2}")
    public BigDecimal total;
    public List<String> tags;
    public Map<String, Integer> counts;
    public byte[] token;

    @Override
    public String toString() {
      return Arrays.deepToString(new Object[] {id, note, status, placedAt, dueOn, total, tags, counts, token});
    }
  }

  public static class User {
    public String name;
    public String fax;

    @Override
    public String toString() {
      return name + " " + fax;
    }
  }

  record Sample<T>(Schema<T> schema, T value) {}

  static Sample<?> sample(String name) {
    var order = new Order();
    order.id = 9007199254740993L;
    order.status = Status.PAID;
    order.placedAt = Instant.parse("2024-02-29T12:00:00.123Z");
    order.dueOn = LocalDate.of(2024, 3, 1);
    order.total = new BigDecimal("-12345678901234567890.10");
    order.tags = List.of("a", "\u00fc");
    order.counts = Map.of("x", 2);
    order.token = new byte[] {0, -1};
    var orders = SchemaDefinition.<Order>builder().withPojo(Order.class).withJSR310ConversionEnabled(true).build();
    var user = new User();
    user.name = "Ann";
    user.fax = "555";
    var field = Field.newBuilder().setName("id").setNumber(7).setKind(Field.Kind.TYPE_INT64)
        .addOptions(Option.newBuilder().setName("o")).build();
    var struct = Struct.newBuilder().putFields("a", Value.newBuilder().setBoolValue(true).build()).build();
    return switch (name) {
      case "string" -> new Sample<>(Schema.STRING, "gr\u00fcn");
      case "boolean" -> new Sample<>(Schema.BOOL, true);
      case "int8" -> new Sample<>(Schema.INT8, (byte) -8);
      case "int16" -> new Sample<>(Schema.INT16, (short) -1600);
      case "int32" -> new Sample<>(Schema.INT32, -320000);
      case "int64" -> new Sample<>(Schema.INT64, Long.MIN_VALUE + 1);
      case "float" -> new Sample<>(Schema.FLOAT, 1.5f);
      case "double" -> new Sample<>(Schema.DOUBLE, 0.1);
      case "avro" -> new Sample<>(Schema.AVRO(orders), order);
      case "json" -> new Sample<>(Schema.JSON(orders), order);
      case "avro-user" -> new Sample<>(Schema.AVRO(User.class), user);
      case "json-user" -> new Sample<>(Schema.JSON(User.class), user);
      case "protobuf" -> new Sample<>(Schema.PROTOBUF(Field.class), field);
      case "protobuf-map" -> new Sample<>(Schema.PROTOBUF(Struct.class), struct);
      case "protobuf-native" -> new Sample<>(Schema.PROTOBUF_NATIVE(Field.class), field);
      default -> new Sample<>(
          Schema.KeyValue(Schema.INT32, Schema.AVRO(User.class), KeyValueEncodingType.valueOf(name.toUpperCase())),
          new KeyValue<>(-2, user));
    };
  }

  public static void main(String[] args) throws Exception {
    var json = new ObjectMapper();
    var client = PulsarClient.builder().serviceUrl(args[0]).build();
    for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
      JsonNode request = json.readTree(lines.nextLine());
      Map<String, Object> answer;
      try {
        var sample = sample(request.get("sample").asText());
        var result = run(client, request.get("command").asText(), request.get("topic").asText(), sample);
        answer = Map.of("id", request.get("id"), "ok", result);
      } catch (Exception error) {
        answer = Map.of("id", request.get("id"), "error", Map.of("kind", "Exception", "message", error.toString()));
      }
      System.out.writeBytes(json.writeValueAsBytes(answer));
      System.out.println();
    }
    System.exit(0);
  }

  /** Returns the value that was written or read, as text. */
  static <T> String run(PulsarClient client, String command, String topic, Sample<T> sample) throws Exception {
    if (command.equals("read")) return first(client, topic, sample.schema(), command).getValue().toString();
    if (command.equals("auto")) return text(first(client, topic, Schema.AUTO_CONSUME(), command).getValue());
    try (var producer = client.newProducer(sample.schema()).topic(topic).create()) {
      if (command.equals("write")) producer.send(sample.value());
    }
    return sample.value().toString();
  }

  static String text(Object value) {
    if (value instanceof org.apache.pulsar.client.api.schema.GenericObject generic)
      return generic.getSchemaType() + " " + text(generic.getNativeObject());
    return value instanceof KeyValue<?, ?> pair ? text(pair.getKey()) + "=" + text(pair.getValue()) : value.toString();
  }

  static <T> Message<T> first(PulsarClient client, String topic, Schema<T> schema, String subscription) throws Exception {
    try (var consumer = client.newConsumer(schema).topic(topic).subscriptionName(subscription)
        .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe()) {
      return consumer.receive(60, TimeUnit.SECONDS);
    }
  }
}
