import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Takes BROKERS TOPIC COUNT CODEC... Each batch is large enough for several compressed blocks. */
class Send {
  public static void main(String[] args) {
    var strings = new StringSerializer();
    for (String codec : Arrays.copyOfRange(args, 3, args.length)) {
      Map<String, Object> settings = Map.of(
          "bootstrap.servers", args[0],
          "compression.type", codec,
          "batch.size", 262144,
          "linger.ms", 5000);
      try (var producer = new KafkaProducer<>(settings, strings, strings)) {
        for (int number = 0; number < Integer.parseInt(args[2]); number++) {
          producer.send(new ProducerRecord<>(args[1], codec + "-" + number + " ".repeat(1000)));
        }
      }
    }
  }
}
