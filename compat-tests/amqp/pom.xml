<!-- What the Java client's functional tests need; `suite` gives the version of its checkout. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>gomsg</groupId>
  <artifactId>amqp-suite</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>com.rabbitmq</groupId><artifactId>amqp-client</artifactId><version>${client}</version></dependency>
    <dependency><groupId>org.junit.platform</groupId><artifactId>junit-platform-console-standalone</artifactId><version>1.14.4</version></dependency>
    <dependency><groupId>org.assertj</groupId><artifactId>assertj-core</artifactId><version>3.27.7</version></dependency>
    <dependency><groupId>org.mockito</groupId><artifactId>mockito-core</artifactId><version>5.23.0</version></dependency>
  </dependencies>
</project>
