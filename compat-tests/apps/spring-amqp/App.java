// Spring AMQP: App HOST PORT declares, sends and listens as applications do, and asserts what came of it.
import java.util.*;
import java.util.concurrent.*;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.AsyncRabbitTemplate;
import org.springframework.amqp.rabbit.connection.*;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.amqp.rabbit.listener.*;

public class App {
    static final int LIMIT_S = 60;
    static final Deque<Runnable> endings = new ArrayDeque<>();
    static CachingConnectionFactory plain, confirming;
    static RabbitAdmin admin;
    static RabbitTemplate template;

    interface Check {
        void run(String queue) throws Exception;
    }

    static void same(Object got, Object want) {
        if (!Objects.equals(got, want)) throw new IllegalStateException("got " + got + ", expected " + want);
    }

    static void declare(QueueBuilder builder) {
        String name = admin.declareQueue(builder.build());
        endings.push(() -> admin.deleteQueue(name));
    }

    static void listen(AbstractMessageListenerContainer container, String queue, MessageListener listener) {
        container.setQueueNames(queue);
        container.setMessageListener(listener);
        container.afterPropertiesSet();
        container.start();
        endings.push(container::stop);
    }

    /** Spring tells these errors apart by their codes, methods and words. */
    static void declarations(String q) {
        same(admin.getQueueInfo(q), null);
        declare(QueueBuilder.durable(q).quorum().deliveryLimit(3));
        same(admin.getQueueInfo(q).getMessageCount(), 0L);
        same(admin.declareQueue(new AnonymousQueue()).startsWith("spring.gen-"), true);
        try {
            admin.declareQueue(new Queue(q));
            same("a declaration", "a refusal");
        } catch (org.springframework.amqp.AmqpException e) {
            same(RabbitUtils.isMismatchedQueueArgs(e), true);
        }
    }

    static void confirms(String q) throws Exception {
        declare(QueueBuilder.durable(q).maxLength(1L).overflow(QueueBuilder.Overflow.rejectPublish));
        var sender = new RabbitTemplate(confirming);
        var fates = new ArrayList<String>();
        sender.setMandatory(true);
        for (String key : List.of(q, q, q + "-missing")) {
            var data = new CorrelationData();
            sender.convertAndSend("", key, "m", data);
            boolean ack = data.getFuture().get(LIMIT_S, TimeUnit.SECONDS).ack();
            fates.add(data.getReturned() != null ? data.getReturned().getReplyText() : ack ? "ack" : "nack");
        }
        same(fates, List.of("ack", "nack", "NO_ROUTE"));
    }

    /** The template finds out by a passive declaration whether the server has direct reply-to. */
    static void requests(String q) throws Exception {
        declare(QueueBuilder.durable(q));
        listen(new DirectMessageListenerContainer(plain), q, m -> {
            String to = m.getMessageProperties().getReplyTo();
            template.send("", to, new Message(to.getBytes(), m.getMessageProperties()));
        });
        var async = new AsyncRabbitTemplate(template);
        async.start();
        endings.push(async::stop);
        for (Object to : List.of(template.convertSendAndReceive(q, "m"), async.convertSendAndReceive(q, "m").get()))
            same(to.toString().startsWith("amq.rabbitmq.reply-to."), true);
    }

    static void retries(String q) throws Exception {
        declare(QueueBuilder.durable(q).deadLetterExchange("").deadLetterRoutingKey(q + "-wait"));
        declare(QueueBuilder.durable(q + "-wait").ttl(10).deadLetterExchange("").deadLetterRoutingKey(q));
        var counts = new LinkedBlockingQueue<Long>();
        listen(new SimpleMessageListenerContainer(plain), q, m -> {
            counts.add(m.getMessageProperties().getRetryCount());
            if (m.getMessageProperties().getRetryCount() < 3) throw new AmqpRejectAndDontRequeueException("again");
        });
        template.convertAndSend(q, "m");
        for (long n = 0; n <= 3; n++) same(counts.poll(LIMIT_S, TimeUnit.SECONDS), n);
    }

    static void transactions(String q) {
        declare(QueueBuilder.durable(q));
        declare(QueueBuilder.durable(q + "-out"));
        var sender = new RabbitTemplate(plain);
        var container = new SimpleMessageListenerContainer(plain);
        sender.setChannelTransacted(true);
        container.setChannelTransacted(true);
        listen(container, q, m -> {
            boolean again = m.getMessageProperties().isRedelivered();
            sender.convertAndSend(q + "-out", again ? "committed" : "rolled back");
            if (!again) throw new IllegalStateException("the first try fails");
        });
        template.convertAndSend(q, "m");
        same(template.receiveAndConvert(q + "-out", LIMIT_S * 1000), "committed");
    }

    static void recovery(String q) throws Exception {
        declare(QueueBuilder.durable(q));
        var bodies = new LinkedBlockingQueue<String>();
        listen(new SimpleMessageListenerContainer(plain), q, m -> bodies.add(new String(m.getBody())));
        admin.deleteQueue(q);
        declare(QueueBuilder.durable(q));
        for (int n = 0; n < 500; n++) template.convertAndSend(q, "m" + n);
        for (int n = 0; n < 500; n++) same(bodies.poll(LIMIT_S, TimeUnit.SECONDS), "m" + n);
    }

    static boolean passes(String name, Check check) {
        try {
            check.run("q-" + UUID.randomUUID());
            System.out.println("ok " + name);
            return true;
        } catch (Exception e) {
            System.out.println("not ok " + name + "\n    " + e);
            return false;
        } finally {
            while (!endings.isEmpty()) endings.pop().run();
        }
    }

    public static void main(String[] args) {
        plain = new CachingConnectionFactory(args[0], Integer.parseInt(args[1]));
        confirming = new CachingConnectionFactory(args[0], Integer.parseInt(args[1]));
        confirming.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        confirming.setPublisherReturns(true);
        admin = new RabbitAdmin(plain);
        template = new RabbitTemplate(plain);
        template.setReplyTimeout(LIMIT_S * 1000);
        boolean good = passes("declarations", App::declarations) & passes("confirms", App::confirms)
            & passes("requests", App::requests) & passes("retries", App::retries)
            & passes("transactions", App::transactions) & passes("recovery", App::recovery);
        System.exit(good ? 0 : 1);
    }
}
