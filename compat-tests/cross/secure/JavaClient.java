// Kafka's own client with each mechanism, then kafka-configs and kafka-acls; `run` says the rest.
import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;

public class JavaClient {
    static final String TLS = System.getenv("TLS"), KAFKA = System.getenv("KAFKA");
    static final String SECURITY = "org.apache.kafka.common.security.";
    static final long STEADY_MS = 5000; // more than two logins
    static final ByteArrayOutputStream said = new ByteArrayOutputStream();

    static void check(boolean holds, Object what) {
        if (!holds)
            throw new AssertionError(what);
    }

    static Properties way(String mechanism, String user, String password) throws IOException {
        Properties p = new Properties();
        String module = mechanism.equals("PLAIN") ? "plain.Plain" : "scram.Scram";
        String login = "LoginModule required username=\"" + user + "\" password=\"" + password + "\";";

        p.put("bootstrap.servers", KAFKA);
        p.put("ssl.truststore.type", "PEM");
        p.put("ssl.truststore.location", TLS + "/ca.crt");
        if (mechanism.equals("certificate")) {
            p.put("security.protocol", "SSL");
            p.put("ssl.keystore.type", "PEM");
            p.put("ssl.keystore.certificate.chain", Files.readString(Path.of(TLS, "ada.crt")));
            p.put("ssl.keystore.key", Files.readString(Path.of(TLS, "ada.key")));
            return p;
        }
        p.put("security.protocol", "SASL_SSL");
        p.put("sasl.mechanism", mechanism);
        p.put("sasl.jaas.config", SECURITY + module + login);
        if (mechanism.equals("OAUTHBEARER")) {
            Path token = Files.writeString(Path.of(TLS, "token"), System.getenv("TOKEN"));
            String oauth = SECURITY + "oauthbearer.OAuthBearerLogin";

            p.put("sasl.jaas.config", oauth + "Module required;");
            p.put("sasl.login.callback.handler.class", oauth + "CallbackHandler");
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", "file:" + token);
            p.put("sasl.oauthbearer.token.endpoint.url", "file:" + token);
        }
        return p;
    }

    static KafkaProducer<String, String> producer(Properties p) {
        return new KafkaProducer<>(p, new StringSerializer(), new StringSerializer());
    }

    static double sum(Collection<? extends Metric> metrics, String name) {
        return metrics.stream().filter(m -> m.metricName().name().equals(name))
            .mapToDouble(m -> (Double) m.metricValue()).sum();
    }

    static void sendAndRead(String topic, Properties p) throws Exception {
        p.put("group.id", topic);
        p.put("auto.offset.reset", "earliest");
        try (var producer = producer(p);
             var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>(topic, "x".repeat(900000))).get();
            consumer.subscribe(List.of(topic));
            long sent = 1, read = 0, begin = System.currentTimeMillis();

            for (long ms = 0; read < sent || ms < STEADY_MS; ms = System.currentTimeMillis() - begin) {
                check(ms < 60000, read + " of " + sent + " were read");
                if (ms < STEADY_MS) {
                    producer.send(new ProducerRecord<>(topic, "small"));
                    sent++;
                }
                read += consumer.poll(Duration.ofMillis(20)).count();
            }
            consumer.commitSync();
            check(read == sent, read + " of " + sent + " were read");
            check(!p.containsKey("sasl.mechanism")
                || sum(producer.metrics().values(), "successful-reauthentication-total") > 0, "no login was renewed");
        }
    }

    static void refused(String topic, Properties p, Class<?> how) throws Exception {
        try (var producer = producer(p)) {
            producer.send(new ProducerRecord<>(topic, "no")).get();
            check(false, "it was taken");
        } catch (ExecutionException e) {
            check(how.isInstance(e.getCause()), e);
        }
    }

    // What the tool has printed.
    static String tool(String name, String words) throws Exception {
        PrintStream out = System.out;
        String[] argv = ("--bootstrap-server " + KAFKA + " --command-config " + TLS + "/ada.properties " + words).split(" ");

        said.reset();
        System.setOut(new PrintStream(said, true));
        try {
            Class.forName("org.apache.kafka.tools." + name).getMethod("main", String[].class).invoke(null, (Object) argv);
        } finally {
            System.setOut(out);
        }
        return said.toString();
    }

    static void tools(String password) throws Exception {
        try (Writer w = Files.newBufferedWriter(Path.of(TLS, "ada.properties"))) {
            way("SCRAM-SHA-512", "ada", password).store(w, null);
        }
        Exit.setExitProcedure((code, why) -> check(code == 0, why));
        tool("ConfigCommand", "--alter --user bob --add-config SCRAM-SHA-256=[iterations=8192,password=his]");
        check(tool("ConfigCommand", "--describe --user bob").contains("iterations=8192"), "bob is not shown");
        System.out.println("ok kafka-configs");
        tool("AclCommand", "--add --allow-principal User:bob --producer --consumer --topic his --group his");
        tool("AclCommand", "--add --allow-principal User:eve --producer --topic hers");
        check(tool("AclCommand", "--list --topic his").contains("principal=User:bob"), "the rule is not shown");
        sendAndRead("his", way("PLAIN", "bob", "his"));
        refused("hers", way("SCRAM-SHA-256", "bob", "his"), TopicAuthorizationException.class);
        refused("his", way("SCRAM-SHA-256", "bob", "wrong"), SaslAuthenticationException.class);
        tool("AclCommand", "--remove --force --topic hers");
        check(!tool("AclCommand", "--list").contains("hers"), "the rule is still there");
        System.out.println("ok kafka-acls");
    }

    public static void main(String[] unused) throws Exception {
        String password = System.getenv("PASSWORD");

        for (String m : List.of("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "certificate")) {
            sendAndRead("java-" + m, way(m, "ada", password));
            System.out.println("ok java " + m);
        }
        tools(password);
    }
}
