// Sets a key and publishes a message, both or neither; then takes the message from its queue.
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import redis.clients.jedis.RedisClient;

void main() throws Exception {
    var factory = new ConnectionFactory();
    factory.setUri("amqp://guest:guest@127.0.0.1:5672");
    try (var client = RedisClient.create("redis://127.0.0.1:6379");
         var connection = factory.newConnection(); var channel = connection.createChannel()) {
        channel.queueDeclare("mail", true, false, false, null);

        try (var transaction = client.multi()) {
            transaction.set("order:1", "paid");
            transaction.sendCommand("GOMSG"::getBytes, "PUBLISH", "", "mail", "order 1 is paid");
            transaction.exec();
        }

        var mail = new CompletableFuture<Delivery>();
        channel.basicConsume("mail", (_, delivery) -> mail.complete(delivery), _ -> {});
        IO.println(new String(mail.get().getBody()));
        channel.basicAck(mail.get().getEnvelope().getDeliveryTag(), false);
    }
}
