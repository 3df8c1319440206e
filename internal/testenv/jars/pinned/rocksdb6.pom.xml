<!-- The release of RocksDB that Apache Pegasus 2.5.0 uses. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.pegasuskv.dev</groupId><artifactId>rocksdb6</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.rocksdb</groupId><artifactId>rocksdbjni</artifactId><version>6.6.4</version></dependency>
  </dependencies>
</project>
