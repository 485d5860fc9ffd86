// Writes the samples with the Java client, and reports as JSON what AUTO_CONSUME reads, with the declared timestamps,
// dates and decimals converted. Speaks the JSON lines of peer.ts.
import com.fasterxml.jackson.databind.*;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import com.google.protobuf.Descriptors;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.util.JsonFormat;
import java.io.BufferedInputStream;
import java.io.ByteArrayInputStream;
import java.math.*;
import java.nio.ByteBuffer;
import java.time.*;
import java.time.format.DateTimeFormatterBuilder;
import java.util.*;
import java.util.concurrent.TimeUnit;
import org.apache.avro.generic.*;
import org.apache.avro.io.DecoderFactory;
import org.apache.pulsar.client.api.*;
import org.apache.pulsar.client.api.schema.GenericObject;
import org.apache.pulsar.client.impl.schema.generic.GenericJsonRecord;
import org.apache.pulsar.common.schema.KeyValue;

public class CorpusPeer {
  static final String NOTE = "bad1";
  static final JsonFormat.TypeRegistry TYPES = JsonFormat.TypeRegistry.newBuilder().add(shop.v1.Money.getDescriptor()).build();
  static final ObjectMapper JSON = new ObjectMapper().registerModule(new JavaTimeModule());

  public static void main(String[] args) throws Exception {
    var client = PulsarClient.builder().serviceUrl(args[0]).build();
    for (var lines = new Scanner(System.in, "UTF-8"); lines.hasNextLine(); ) {
      var request = JSON.readTree(lines.nextLine());
      Map<String, Object> answer;
      try {
        answer = Map.of("id", request.get("id"), "ok", run(client, request));
      } catch (Throwable error) {
        answer = Map.of("id", request.get("id"), "error", Map.of("kind", "Exception", "message", error.toString()));
      }
      System.out.writeBytes(JSON.writeValueAsBytes(answer));
      System.out.println();
    }
    System.exit(0);
  }

  static Object run(PulsarClient client, JsonNode request) throws Exception {
    var topic = request.path("topic").asText();
    return switch (request.get("command").asText()) {
      case "write" -> write(client, topic, Samples.get(request.get("sample").asText()));
      case "read" -> JSON.writeValueAsString(readLast(client, topic));
      case "encode" -> Samples.avroBytes(request.get("writer").asText(), request.get("value").asText());
      default -> {
        var reader = Samples.avroSchema(request.get("reader").asText());
        // If it knows the length of the input, Avro 1.12.2 rejects an array whose items are shorter than the reader's type.
        var input = new BufferedInputStream(new ByteArrayInputStream(request.get("bytes").binaryValue()));
        var datum = new GenericDatumReader<>(Samples.avroSchema(request.get("writer").asText()), reader)
            .read(null, DecoderFactory.get().directBinaryDecoder(input, null));
        yield JSON.writeValueAsString(fromAvro(datum, reader));
      }
    };
  }

  static <T> String write(PulsarClient client, String topic, Samples.Sample<T> sample) throws Exception {
    try (var producer = client.newProducer(sample.schema()).topic(topic).create()) {
      return producer.send(sample.value()).toString();
    }
  }

  static Object readLast(PulsarClient client, String topic) throws Exception {
    try (var reader = client.newReader(Schema.AUTO_CONSUME()).topic(topic).startMessageId(MessageId.earliest).create()) {
      var message = reader.readNext(60, TimeUnit.SECONDS);
      while (reader.hasMessageAvailable()) message = reader.readNext(60, TimeUnit.SECONDS);
      return plain(message.getValue());
    }
  }

  static Object plain(Object value) throws Exception {
    if (value instanceof GenericJsonRecord json) {
      return fromJson(json.getJsonNode(), Samples.avroSchema(definitionOf(json)));
    }
    if (value instanceof GenericObject generic) return plain(generic.getNativeObject());
    if (value instanceof KeyValue<?, ?> pair) return Map.of("key", plain(pair.getKey()), "value", plain(pair.getValue()));
    if (value instanceof GenericRecord record) return fromAvro(record, record.getSchema());
    if (value instanceof DynamicMessage message) {
      var implicit = new HashSet<Descriptors.FieldDescriptor>();
      addImplicitFields(message.getDescriptorForType(), implicit, new HashSet<>());
      addImplicitFields(shop.v1.Money.getDescriptor(), implicit, new HashSet<>());
      return JSON.readTree(JsonFormat.printer().usingTypeRegistry(TYPES).includingDefaultValueFields(implicit).print(message));
    }
    if (value instanceof Date date) return timestamp(Instant.ofEpochMilli(date.getTime()));
    return value instanceof java.time.temporal.Temporal ? value.toString() : value;
  }

  static String definitionOf(GenericJsonRecord record) throws Exception {
    var field = GenericJsonRecord.class.getDeclaredField("schemaInfo");
    field.setAccessible(true);
    return new String(((org.apache.pulsar.common.schema.SchemaInfo) field.get(record)).getSchema(), "UTF-8");
  }

  static void addImplicitFields(Descriptors.Descriptor type, Set<Descriptors.FieldDescriptor> fields, Set<Object> seen) {
    if (!seen.add(type)) return;
    for (var field : type.getFields()) {
      if (!field.hasPresence()) fields.add(field);
      if (field.getJavaType() == Descriptors.FieldDescriptor.JavaType.MESSAGE) addImplicitFields(field.getMessageType(), fields, seen);
    }
  }

  static Object fromAvro(Object value, org.apache.avro.Schema schema) {
    if (value == null) return null;
    if (schema.isUnion()) return fromAvro(value, schema.getTypes().get(GenericData.get().resolveUnion(schema, value)));
    var logical = String.valueOf(schema.getProp("logicalType"));
    var fields = new HashMap<String, Object>();
    if (value instanceof GenericRecord record) {
      for (var field : schema.getFields()) fields.put(field.name(), fromAvro(record.get(field.pos()), field.schema()));
      return fields;
    }
    if (value instanceof Map<?, ?> map) {
      map.forEach((key, item) -> fields.put(key.toString(), fromAvro(item, schema.getValueType())));
      return fields;
    }
    if (value instanceof Collection<?> list) return list.stream().map(item -> fromAvro(item, schema.getElementType())).toList();
    if (value instanceof ByteBuffer || value instanceof GenericFixed) {
      var bytes = value instanceof GenericFixed fixed ? fixed.bytes() : ((ByteBuffer) value).array();
      return logical.equals("decimal") ? decimal(bytes, schema) : bytes;
    }
    if (logical.equals("timestamp-millis") && (long) value < 8.64e15) return timestamp(Instant.ofEpochMilli((long) value));
    if (logical.equals("date") && (int) value < 1e8) return LocalDate.ofEpochDay((int) value).toString();
    if (value instanceof Float number) return number.doubleValue();
    return value instanceof Number || value instanceof Boolean ? value : value.toString();
  }

  /** The samples declare logical types only in top-level fields. */
  static Object fromJson(JsonNode json, org.apache.avro.Schema schema) throws Exception {
    var fields = new HashMap<String, Object>();
    json.fields().forEachRemaining(field -> fields.put(field.getKey(), field.getValue()));
    for (var field : schema.getFields()) {
      var type = field.schema().isUnion() ? field.schema().getTypes().get(1) : field.schema();
      var value = json.get(field.name());
      var logical = String.valueOf(type.getProp("logicalType"));
      try {
        if (logical.equals("timestamp-millis"))
          fields.put(field.name(), timestamp(value.isIntegralNumber() ? Instant.ofEpochMilli(value.asLong()) : JSON.treeToValue(value, Instant.class)));
        if (logical.equals("date")) fields.put(field.name(), JSON.treeToValue(value, LocalDate.class).toString());
        if (logical.equals("decimal") && value.isTextual()) fields.put(field.name(), decimal(value.binaryValue(), type));
      } catch (DatabindException | NullPointerException unfit) {
        // A missing value, or one in a custom format, stays as written.
      }
    }
    return fields;
  }

  static String decimal(byte[] unscaled, org.apache.avro.Schema schema) {
    return new BigDecimal(new BigInteger(unscaled), (Integer) schema.getObjectProp("scale")).toPlainString();
  }

  static String timestamp(Instant instant) {
    return new DateTimeFormatterBuilder().appendInstant(3).toFormatter().format(instant);
  }
}
