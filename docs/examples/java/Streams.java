// Appends an event to a topic, and reads the next one as a member of a group.
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

void main() throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:9092",
        "group.id", "readers", "auto.offset.reset", "earliest", "max.poll.records", 1);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
         var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
        producer.send(new ProducerRecord<>("events", "greeting", "event from Java")).get();
        consumer.subscribe(List.of("events"));
        consumer.poll(Duration.ofMinutes(1)).forEach(event -> IO.println(event.value()));
    } // closing commits: the group goes on after this event
}
