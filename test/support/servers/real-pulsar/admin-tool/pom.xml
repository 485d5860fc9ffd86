<?xml version="1.0" encoding="UTF-8"?>
<!-- The `pulsar-admin` command of Pulsar 4.0.8. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>pulsework.test</groupId>
  <artifactId>pulsar-admin</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.pulsar</groupId>
      <artifactId>pulsar-client-tools</artifactId>
      <version>4.0.8</version>
    </dependency>
  </dependencies>
</project>
