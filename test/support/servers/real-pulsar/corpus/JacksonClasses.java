// Ordinary classes for Schema.JSON and Schema.AVRO. In most of them, the derived definition differs from Jackson's JSON.
import com.fasterxml.jackson.annotation.*;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.annotation.*;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;
import java.math.*;
import java.time.*;
import java.util.*;
import org.apache.avro.reflect.AvroSchema;
import org.apache.avro.reflect.Union;

final class JacksonClasses {
  public static class Noted {
    public String note = CorpusPeer.NOTE;
  }

  public static class Renamed extends Noted {
    @JsonProperty("order_id") public String orderId = "A-1";
    @JsonProperty("grand_total") public BigDecimal total = new BigDecimal("12345678901234567890.10");
    @JsonIgnore public int cache = 7;
    private boolean isPaid = true;

    public boolean isPaid() { return isPaid; }
    public String getDisplayName() { return "order " + orderId; }
  }

  @JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
  public static class SnakeCase extends Noted {
    public long amountCents = 9007199254740993L;
    public Instant paidAt = Instant.parse("2025-03-01T10:15:30.123456789Z");
  }

  @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
  @JsonSubTypes({@JsonSubTypes.Type(value = Card.class, name = "card")})
  public static class Payment {
    public int cents = 1990;
  }

  public static class Card extends Payment {
    public String last4 = "0042";
  }

  public static class Inherited extends Noted {
    public Payment payment = new Card();
    public List<Payment> refunds = List.of(new Card(), new Payment());
  }

  public enum State {
    @JsonProperty("paid") PAID,
    OPEN
  }

  public static class Collections extends Noted {
    public Map<Long, String> byId = Map.of(7L, "seven");
    public Map<String, Integer> counts = Map.of("__proto__", 1, "constructor", 2);
    public List<String> withNull = Arrays.asList("a", null);
    public Set<State> states = new LinkedHashSet<>(List.of(State.PAID, State.OPEN));
    public int[][] grid = {{1, 2}, {}};
    public Object anything = Map.of("a", List.of(1, 0.1, "x"));
  }

  public static class Scalars extends Noted {
    public char flag = 'Y';
    public byte tiny = -8;
    public short small = -1600;
    public float ratio = 0.1f;
    public double tiniest = Double.MIN_VALUE;
    public double unknown = Double.NaN;
    public long lowest = Long.MIN_VALUE;
    @JsonSerialize(using = ToStringSerializer.class) public long quoted = Long.MAX_VALUE;
    public byte[] token = {0, -1, 2};
    public String text = "gr\u00fcn \ud83d\ude00 \"\\\n";
    public UUID id = UUID.fromString("123e4567-e89b-12d3-a456-426614174000");
    public String missing;
  }

  public static class Times extends Noted {
    public Instant whole = Instant.parse("2025-03-01T10:15:30Z");
    public Instant precise = Instant.parse("2025-03-01T10:15:30.123456Z");
    public Instant epoch = Instant.EPOCH;
    public LocalDate day = LocalDate.of(2025, 3, 1);
    public LocalTime time = LocalTime.of(10, 15, 30);
    public LocalDateTime local = LocalDateTime.of(2025, 3, 1, 10, 15, 30);
  }

  public static class FormattedTimes extends Noted {
    @JsonFormat(shape = JsonFormat.Shape.STRING) public Instant iso = Instant.parse("2025-03-01T10:15:30Z");
    @JsonFormat(pattern = "yyyy-MM-dd HH:mm", timezone = "UTC") public Instant zoneless = iso;
    @JsonFormat(pattern = "dd.MM.yyyy") public LocalDate german = LocalDate.of(2025, 3, 1);
    @AvroSchema("\"string\"") public Duration wait = Duration.ofMillis(1500);
    @AvroSchema("\"string\"") public OffsetDateTime offset = OffsetDateTime.parse("2025-03-01T10:15:30+01:00");
    public Date legacy = new Date(1740824130123L);
  }

  public static class Money extends Noted {
    public BigDecimal price = new BigDecimal("19.90");
    public BigDecimal huge = new BigDecimal("-12345678901234567890.12");
    public BigInteger count = new BigInteger("123456789012345678901234567890");
    @AvroSchema("{\"type\":\"bytes\",\"logicalType\":\"decimal\",\"precision\":24,\"scale\":2}")
    public BigDecimal declared = new BigDecimal("-0.05");
  }

  public static class Open extends Noted {
    @JsonUnwrapped public Money money = new Money();
    @JsonAnyGetter public Map<String, Object> extras() { return Map.of("x-trace", "t1"); }
    { money.note = null; }
  }

  public static class Created {
    public long id = 1;
  }

  public static class Deleted {
    public long id = 1;
  }

  public static class Events extends Noted {
    @Union({Created.class, Deleted.class}) public Object event = new Deleted();
    @Union({Integer.class, Long.class, String.class}) public Object amount = 5L;
    @AvroSchema("{\"type\":\"long\",\"logicalType\":\"timestamp-millis\"}") public long never = Long.MAX_VALUE;
    public Map<Long, String> byId = Map.of(7L, "seven");
    public Map<String, Integer> counts = Map.of("__proto__", 1);
  }
}
