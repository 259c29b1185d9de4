// Writes 10,000 points with each of InfluxData's two clients, and prints what InfluxQL finds.
// usage: java Client.java URL TOKEN
import com.influxdb.client.InfluxDBClientFactory;
import com.influxdb.client.domain.InfluxQLQuery;
import com.influxdb.client.domain.WritePrecision;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.influxdb.InfluxDBFactory;
import org.influxdb.dto.BatchPoints;
import org.influxdb.dto.Query;

final String SELECT = "SELECT count(\"on\"), sum(n), max(t), last(note) FROM ";
final long START = System.currentTimeMillis() / 1000 - 3 * 3600;

Map<String, Object> fields(int i) {
  return Map.of("n", i, "t", i / 4.0, "on", true, "note", "a \"b\", c");
}

void version1(String url, String token) {
  try (var client = InfluxDBFactory.connect(url, "java", token)) {
    if (!client.ping().isGood()) throw new IllegalStateException("no ping");
    client.query(new Query("CREATE DATABASE home"));
    var batch = BatchPoints.database("home").build();
    for (int i = 0; i < 10000; i++) {
      batch.point(org.influxdb.dto.Point.measurement("v1").tag("room", "room " + i % 100)
          .fields(fields(i)).time(START + i, TimeUnit.SECONDS).build());
    }
    client.write(batch);
    var result = client.query(new Query(SELECT + "v1", "home")).getResults().get(0);
    var row = result.getSeries().get(0).getValues().get(0);
    System.out.printf("%2$.0f %3$.0f %4$s %5$s%n", row.toArray());
  }
}

void version2(String url, String token) {
  try (var client = InfluxDBClientFactory.create(url, token.toCharArray(), "house", "home")) {
    if (!client.ping() || client.ready() == null) throw new IllegalStateException("not ready");
    client.getBucketsApi().findBucketByName("home").getId();
    try (var writer = client.makeWriteApi()) {
      for (int i = 0; i < 10000; i++) {
        writer.writePoint(com.influxdb.client.write.Point.measurement("v2")
            .addTag("room", "room " + i % 100).addFields(fields(i))
            .time(START + i, WritePrecision.S));
      }
    }
    var answer = client.getInfluxQLQueryApi().query(new InfluxQLQuery(SELECT + "v2", "home"));
    var row = answer.getResults().get(0).getSeries().get(0).getValues().get(0);
    System.out.printf("%2$s %3$s %4$s %5$s%n", row.getValues());
  }
}

void main(String[] arguments) {
  version1(arguments[0], arguments[1]);
  version2(arguments[0], arguments[1]);
}
