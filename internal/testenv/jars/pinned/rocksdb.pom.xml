<!-- RocksDB's own library, for tests that read what it writes. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.pegasuskv.dev</groupId><artifactId>rocksdb</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.rocksdb</groupId><artifactId>rocksdbjni</artifactId><version>9.8.4</version></dependency>
  </dependencies>
</project>
