<?xml version="1.0" encoding="UTF-8"?>
<!-- Brings Apache Kafka's own jars to target/compat/libs, for the cases of this folder:
     mvn -q -f compat/pom.xml dependency:copy-dependencies -DoutputDirectory=...
     and an older broker's to target/compat/libs-VERSION, with -Dkafka.version=VERSION -P '!tools'. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>yakt</groupId>
  <artifactId>compat</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <kafka.version>4.4.0</kafka.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.logging.log4j</groupId>
      <artifactId>log4j-slf4j-impl</artifactId>
      <version>2.26.1</version>
    </dependency>
  </dependencies>
  <profiles>
    <!-- Older brokers are brought without it: no shell of 4.2.2 was ever published. -->
    <profile>
      <id>tools</id>
      <activation><activeByDefault>true</activeByDefault></activation>
      <dependencies>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka-tools</artifactId>
          <version>${kafka.version}</version>
          <exclusions>
            <!-- Kafka Connect and its web server: half of the jars, and nothing here needs them. -->
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>connect-runtime</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>connect-api</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>connect-json</artifactId></exclusion>
            <exclusion><groupId>org.apache.kafka</groupId><artifactId>connect-transforms</artifactId></exclusion>
          </exclusions>
        </dependency>
        <dependency>
          <groupId>org.apache.kafka</groupId>
          <artifactId>kafka-shell</artifactId>
          <version>${kafka.version}</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
  <build>
    <plugins>
      <plugin>
        <groupId>org.apache.maven.plugins</groupId>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
