<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>io.github.pegasuskv</groupId>
  <artifactId>pegasus-spark-parent</artifactId>
  <version>0.5.0-dev</version>
  <packaging>pom</packaging>
  <name>Pegasus for Spark</name>

  <!-- The connector is compiled against the oldest Spark that it runs on. The tests run its classes on another: 4.2.0, or any that
       -Dspark.version and -Dspark.scala.version name. One jar serves Scala 2.12 and 2.13. -->
  <modules>
    <module>connector</module>
    <module>tests</module>
  </modules>

  <profiles>
    <profile>
      <id>cluster</id>
      <modules><module>cluster</module></modules>
    </profile>
  </profiles>

  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
    <maven.compiler.release>11</maven.compiler.release>
    <scala.binary.version>2.13</scala.binary.version>
    <spark.oldest.version>3.5.9</spark.oldest.version>
    <spark.version>4.2.0</spark.version>
    <junit.version>5.11.4</junit.version>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.1</version></plugin>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.14.1</version>
          <configuration>
            <compilerArgs>
              <arg>-Xlint:all,-processing,-serial,-classfile,-options</arg>
              <arg>-Werror</arg>
            </compilerArgs>
          </configuration>
        </plugin>
        <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.5.4</version></plugin>
        <plugin><artifactId>maven-jar-plugin</artifactId><version>3.4.2</version></plugin>
      </plugins>
    </pluginManagement>
  </build>
</project>
