// The values that the Java client writes, by name.
import com.google.protobuf.*;
import com.google.protobuf.util.JsonFormat;
import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.time.*;
import java.util.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;
import org.apache.kafka.connect.data.Decimal;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.schema.SchemaDefinition;
import org.apache.pulsar.common.schema.KeyValue;
import org.apache.pulsar.common.schema.KeyValueEncodingType;
import org.apache.pulsar.io.kafka.connect.schema.KafkaSchemaWrappedSchema;
import shop.v1.*;

final class Samples {
  record Sample<T>(Schema<T> schema, T value) {}

  static final String ORDER = """
      {"note": "bad1", "weightKg": "-Infinity", "taxRate": 0.25, "i32": -2147483648, "i64": "-9223372036854775808",
       "u32": 4294967295, "u64": "18446744073709551615", "s32": -1, "s64": "-9007199254740993", "f32": 4294967295,
       "f64": "18446744073709551615", "sf32": -5, "sf64": "-6", "isGift": true, "signature": "AP8+", "state": "SETTLED",
       "pastStates": ["REFUNDED", 42], "deltas": ["1", "-1"], "labels": {"-7": "seven"}, "flags": {"true": "PAID"},
       "orderLines": [{"skuId": "a", "unitPrice": {"minorUnits": "1990"}, "bundledLines": [{"skuId": "b"}]}],
       "feesByName": {"shipping": {"currencyCode": "EUR"}}, "priority": 0, "LegacyID": "L", "cash": {}}""";
  static final String AUDIT = """
      {"note": "bad1", "createdAt": "2025-03-01T10:15:30.123456789Z", "timeToLive": "-1.500s", "nothing": {},
       "detail": {"@type": "type.googleapis.com/shop.v1.Money", "currencyCode": "EUR"}, "freeValue": "x",
       "context": {"a": [1.5, null, {"b": true}]}, "freeList": [1, "x"], "updateMask": "orderLines.skuId,note",
       "nickName": "", "bigCount": "9007199254740993", "biggerCount": "18446744073709551615", "count": 0,
       "unsignedCount": 1, "isValid": false, "digest": "AP8=", "score": "NaN", "ratio": 0.5}""";
  /** The definition that Confluent's AvroData derives from the Connect schema in `connectJson`. */
  static final String ROW = """
      {"type": "record", "name": "Value", "namespace": "db.shop.items", "connect.name": "db.shop.items.Value", "fields": [
        {"name": "note", "type": "string"},
        {"name": "price", "type": %1$s}, {"name": "loss", "type": %1$s},
        {"name": "day", "type": {"type": "int", "logicalType": "date", "connect.name": "org.apache.kafka.connect.data.Date"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis", "connect.name": "org.apache.kafka.connect.data.Timestamp"}},
        {"name": "micros", "type": {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}},
        {"name": "blob", "type": ["null", "bytes"], "default": null}]}""".formatted("""
      {"type": "bytes", "scale": 2, "precision": 10, "logicalType": "decimal", "connect.version": 1,
       "connect.parameters": {"scale": "2"}, "connect.name": "org.apache.kafka.connect.data.Decimal"}""");
  static final String ROW_VALUES = """
      {"note": "bad1", "price": "\\u0007\\u00c6", "loss": "\\u00d7\\u006d\\u00f8", "day": 20148, "at": 1740824130123,
       "micros": 1740824130123456, "blob": {"bytes": "\\u0000\\u00ff"}}""";
  static final String FAILURE = """
      {"type": "error", "name": "Failure", "fields": [{"name": "note", "type": "string"},
        {"name": "data", "type": ["string", "bytes"]}, {"name": "ratio", "type": ["double", "float"]},
        {"name": "items", "type": [{"type": "array", "items": "null"}, {"type": "map", "values": "long"}]},
        {"name": "mac", "type": {"type": "fixed", "name": "Mac", "size": 2}},
        {"name": "amount", "type": {"type": "fixed", "name": "Amount", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 1}},
        {"name": "lastDay", "type": {"type": "int", "logicalType": "date"}},
        {"name": "cause", "type": ["null", "Failure"]}]}""";
  static final String FAILURE_VALUES = """
      {"note": "bad1", "data": {"bytes": "abc"}, "ratio": {"float": 0.1}, "items": {"map": {"a": 1}}, "mac": "\\u0000\\u00ff",
       "amount": "\\u00ff\\u00fe", "lastDay": 2147483647, "cause": null}""";

  static Sample<?> get(String name) throws Exception {
    String[] parts = name.split(" ");
    if (parts[0].equals("json") || parts[0].equals("avro")) return pojo(parts[0], parts[1]);
    var instant = Instant.parse("1969-12-31T23:59:58.123456789Z");
    return switch (name) {
      case "proto3" -> protobuf(parse(ORDER, Orders.Order.newBuilder()).build());
      case "proto3 well-known types" -> protobuf(parse(AUDIT, Orders.Audit.newBuilder()).build());
      case "proto3 without native schema" -> new Sample<>(Schema.PROTOBUF(Orders.Order.class), Orders.Order.getDefaultInstance());
      case "proto2" -> protobuf(Shipments.Shipment.newBuilder().setNote(CorpusPeer.NOTE).setShipmentId(1L << 60)
          .addPackedZones(1).addPackedZones(2).addLooseZones(3).setZeroText("").setCarrier(Shipments.Shipment.Carrier.POST)
          .addParcel(Shipments.Shipment.Parcel.newBuilder().setTrackingCode("T")).setExtension(Customs.customsCode, "C").build());
      case "generic Avro" -> new Sample<>(Schema.NATIVE_AVRO(avroSchema(FAILURE)), avroBytes(FAILURE, FAILURE_VALUES));
      case "Connect JSON" -> connectJson("BASE64");
      case "Connect JSON with numeric decimals" -> connectJson("NUMERIC");
      case "Connect Avro" -> connectAvro();
      case "Connect Avro pair" -> pair(connectAvro(), connectAvro(), KeyValueEncodingType.SEPARATED);
      case "Connect JSON pair" -> pair(connectJson("BASE64"), connectJson("BASE64"), KeyValueEncodingType.SEPARATED);
      case "inline pair" -> pair(new Sample<>(Schema.INT64, Long.MAX_VALUE), pojo("json", "Times"), KeyValueEncodingType.INLINE);
      case "date" -> new Sample<>(Schema.DATE, new Date(1740824130123L));
      case "time" -> new Sample<>(Schema.TIME, new java.sql.Time(36930000));
      case "timestamp" -> new Sample<>(Schema.TIMESTAMP, new java.sql.Timestamp(-1));
      case "instant" -> new Sample<>(Schema.INSTANT, instant);
      case "local-date" -> new Sample<>(Schema.LOCAL_DATE, LocalDate.of(1969, 12, 31));
      case "local-time" -> new Sample<>(Schema.LOCAL_TIME, LocalTime.of(10, 15, 30, 1000));
      case "local-date-time" -> new Sample<>(Schema.LOCAL_DATE_TIME, LocalDateTime.ofInstant(instant, ZoneOffset.UTC));
      default -> throw new IllegalArgumentException(name);
    };
  }

  @SuppressWarnings("unchecked")
  static <T> Sample<T> pojo(String format, String className) throws Exception {
    var type = (Class<T>) Class.forName("JacksonClasses$" + className);
    var definition = SchemaDefinition.<T>builder().withPojo(type).withJSR310ConversionEnabled(true).build();
    return new Sample<>(format.equals("json") ? Schema.JSON(definition) : Schema.AVRO(definition), type.getConstructor().newInstance());
  }

  static <B extends Message.Builder> B parse(String json, B builder) throws Exception {
    JsonFormat.parser().usingTypeRegistry(CorpusPeer.TYPES).merge(json, builder);
    return builder;
  }

  @SuppressWarnings("unchecked")
  static <T extends GeneratedMessage> Sample<T> protobuf(T message) {
    return new Sample<>(Schema.PROTOBUF_NATIVE((Class<T>) message.getClass()), message);
  }

  static <K, V> Sample<KeyValue<K, V>> pair(Sample<K> key, Sample<V> value, KeyValueEncodingType encoding) {
    return new Sample<>(Schema.KeyValue(key.schema(), value.schema(), encoding), new KeyValue<>(key.value(), value.value()));
  }

  static org.apache.avro.Schema avroSchema(String definition) {
    return new org.apache.avro.Schema.Parser().setValidateDefaults(false).parse(definition);
  }

  /** @param values in Avro's JSON encoding. */
  static byte[] avroBytes(String definition, String values) throws Exception {
    var schema = avroSchema(definition);
    var datum = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, values));
    var bytes = new ByteArrayOutputStream();
    new GenericDatumWriter<>(schema).write(datum, EncoderFactory.get().directBinaryEncoder(bytes, null));
    return bytes.toByteArray();
  }

  static Sample<byte[]> connectJson(String decimalFormat) {
    var schema = SchemaBuilder.struct().field("note", SchemaBuilder.string().build())
        .field("price", Decimal.schema(2)).field("loss", Decimal.schema(2))
        .field("day", org.apache.kafka.connect.data.Date.SCHEMA).field("at", org.apache.kafka.connect.data.Timestamp.SCHEMA)
        .field("micros", SchemaBuilder.int64().build()).field("blob", SchemaBuilder.bytes().optional().build()).build();
    // The base64 of this loss is "1234".
    var row = new org.apache.kafka.connect.data.Struct(schema).put("note", CorpusPeer.NOTE)
        .put("price", new BigDecimal("19.90")).put("loss", new BigDecimal("-26588.24")).put("day", new Date(20148 * 86400000L))
        .put("at", new Date(1740824130123L)).put("micros", 1740824130123456L).put("blob", new byte[] {0, -1});
    var converter = new JsonConverter();
    converter.configure(Map.of("schemas.enable", false, "decimal.format", decimalFormat), false);
    return new Sample<>(new KafkaSchemaWrappedSchema(avroSchema(ROW), converter), converter.fromConnectData("items", schema, row));
  }

  /** Confluent's AvroConverter is not on Maven Central. It writes a zero and a schema id before the record. */
  static Sample<byte[]> connectAvro() throws Exception {
    var record = avroBytes(ROW, ROW_VALUES);
    var framed = java.nio.ByteBuffer.allocate(5 + record.length).put((byte) 0).putInt(42).put(record).array();
    return new Sample<>(new KafkaSchemaWrappedSchema(avroSchema(ROW), null), framed);
  }
}
