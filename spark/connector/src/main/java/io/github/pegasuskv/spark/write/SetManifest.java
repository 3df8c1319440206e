package io.github.pegasuskv.spark.write;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.json.JsonMapper;
import io.github.pegasuskv.spark.format.Seal;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.List;

/** What a set says of itself: set.json. Fields are named as in it. */
final class SetManifest {
    static final String NAME = "set.json";
    static final int MAX_PARTITIONS = 1 << 16;
    static final int MAX_BYTES = 64 << 20;
    private static final ObjectMapper JSON = JsonMapper.builder().propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE).build();

    public int format = 2;
    public String loadId;
    public long createdUnixMs;
    public String createdBy;
    public String clusterUuid = "";
    public Table table = new Table();
    public long rows;
    public long bytes;
    public String contentDigest;
    public List<Partition> partitions = new ArrayList<>();

    /** The table that the set is built for. */
    static final class Table {
        public String name;
        public int partitionCount;
    }

    /** The files of a partition, in order of their keys. */
    static final class Partition {
        public int index;
        public List<File> files = new ArrayList<>();

        Partition(int index) {
            this.index = index;
        }
    }

    /** A sorted table; keys are in hex. */
    static final class File implements Serializable {
        private static final long serialVersionUID = 1;

        public String name;
        public long bytes;
        public String sha256;
        public long rows;
        public String firstKey;
        public String lastKey;
    }

    /** The content of set.json. */
    byte[] encode() throws JsonProcessingException {
        byte[] content = Seal.add(JSON.writerWithDefaultPrettyPrinter().writeValueAsBytes(this));
        checkSize(content.length);
        return content;
    }

    /** Rejects a manifest that no cluster would read. */
    static void checkSize(long bytes) {
        if (bytes > MAX_BYTES) {
            throw new IllegalArgumentException(NAME + " would have more than " + MAX_BYTES
                + " bytes: split the rows into several datasets, or build for fewer partitions");
        }
    }
}
