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
    <profile>
      <id>hbase</id>
      <modules><module>hbase</module></modules>
    </profile>
  </profiles>

  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
    <!-- The jar runs on the Java of a Spark 3.5 cluster. -->
    <maven.compiler.release>11</maven.compiler.release>
    <scala.binary.version>2.13</scala.binary.version>
    <spark.oldest.version>3.5.9</spark.oldest.version>
    <!-- The newest release whose Connect server is published. make soak also runs later ones. -->
    <spark.version>4.2.0</spark.version>
    <junit.version>6.1.3</junit.version>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin><artifactId>maven-resources-plugin</artifactId><version>3.5.0</version></plugin>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.16.0</version>
          <configuration>
            <compilerArgs>
              <arg>-Xlint:all,-processing,-serial,-classfile,-options</arg>
              <arg>-Werror</arg>
            </compilerArgs>
          </configuration>
        </plugin>
        <plugin><artifactId>maven-surefire-plugin</artifactId><version>3.7.0</version></plugin>
        <plugin><artifactId>maven-jar-plugin</artifactId><version>3.5.1</version></plugin>
      </plugins>
    </pluginManagement>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.8.0</version>
        <executions>
          <execution>
            <goals><goal>enforce</goal></goals>
            <configuration>
              <rules>
                <requireJavaVersion><version>25</version></requireJavaVersion>
                <requireMavenVersion><version>3.10</version></requireMavenVersion>
              </rules>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
