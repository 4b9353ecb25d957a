// Sets two keys by a Kafka transaction, and reads them. First:
//     gomsgctl topic create prices
//     gomsgctl sink create prices
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import redis.clients.jedis.RedisClient;

void main() throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:9092", "transactional.id", "pricing");
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
         var client = RedisClient.create("redis://127.0.0.1:6379")) {
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("prices", "{price}:tea", "3"));
        producer.send(new ProducerRecord<>("prices", "{price}:cake", "4"));
        producer.commitTransaction();

        while (client.exists("{price}:tea", "{price}:cake") < 2)
            Thread.sleep(10); // the keys follow the commit
        IO.println(String.join(" ", client.mget("{price}:tea", "{price}:cake")));
    }
}
