<?xml version="1.0" encoding="UTF-8"?>
<!-- The `pulsar-admin` command of Pulsar. -->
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
      <version>5.0.2</version>
    </dependency>
  </dependencies>
</project>
