<?xml version="1.0" encoding="UTF-8"?>
<!--
  What a standalone Pulsar broker needs, from Maven Central alone. The broker artefact is a complete one; the exclusions
  leave out what a broker without functions, etcd, Kubernetes and tiered storage never loads (316 jars become 210).
  Bouncy Castle is named apart because the poms of its own dependents use version ranges, for which Maven would ask
  two repositories that are not Central.
-->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>pulsework.test</groupId>
  <artifactId>real-pulsar</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <!-- This release stays on purpose: it is from the long-term support line, and has the faults that the client works around. -->
    <dependency>
      <groupId>org.apache.pulsar</groupId>
      <artifactId>pulsar-broker</artifactId>
      <version>4.0.7</version>
      <exclusions>
        <exclusion><groupId>io.grpc</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.api.grpc</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.auth</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.http-client</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.android</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.google.auto.value</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.perfmark</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.opencensus</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.kubernetes</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.gsonfire</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.squareup.okhttp3</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.squareup.okio</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.jetbrains.kotlin</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.jetbrains</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.reactivex.rxjava3</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.vertx</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>dev.failsafe</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.github.oxia-db</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.pulsar</groupId><artifactId>jetcd-core-shaded</artifactId></exclusion>
        <exclusion><groupId>org.apache.pulsar</groupId><artifactId>pulsar-client-messagecrypto-bc</artifactId></exclusion>
        <exclusion><groupId>org.apache.pulsar</groupId><artifactId>bouncy-castle-bc</artifactId></exclusion>
        <exclusion><groupId>org.bouncycastle</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.bitbucket.b_c</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.conscrypt</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.eclipse.jetty</groupId><artifactId>jetty-alpn-conscrypt-server</artifactId></exclusion>
        <exclusion><groupId>net.bytebuddy</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.curator</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.distributedlog</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-java-client</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-server</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-service-api</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-service-impl</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-api</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-proto</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>stream-storage-common</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>statelib</artifactId></exclusion>
        <exclusion><groupId>org.apache.bookkeeper</groupId><artifactId>bookkeeper-tools-framework</artifactId></exclusion>
        <exclusion><groupId>net.java.dev.jna</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.github.oshi</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.prometheus.jmx</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.prometheus</groupId><artifactId>prometheus-metrics-exposition-formats</artifactId></exclusion>
        <exclusion><groupId>io.dropwizard.metrics</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.thrift</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.javassist</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>com.beust</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.zeroturnaround</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>net.openhft</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>io.netty</groupId><artifactId>netty-tcnative-boringssl-static</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.bouncycastle</groupId>
      <artifactId>bcprov-jdk18on</artifactId>
      <version>1.87</version>
    </dependency>
    <!-- For the ZooKeeper server of the cluster. -->
    <dependency>
      <groupId>io.dropwizard.metrics</groupId>
      <artifactId>metrics-core</artifactId>
      <version>4.2.40</version>
    </dependency>
  </dependencies>
</project>
