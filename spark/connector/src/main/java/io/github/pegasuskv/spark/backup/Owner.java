package io.github.pegasuskv.spark.backup;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.pegasuskv.spark.format.Keys;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;

/** Which stored rows belong to a partition that still holds those of its sibling after a split. See docs/formats/backup.md. */
final class Owner {
    private static final byte[] KEY = "\u00ff\u00ffowner".getBytes(StandardCharsets.ISO_8859_1);

    private final int index;
    private final int count;
    private final int original; // the table's count before its first split

    private Owner(JsonNode stored) {
        index = stored.path("index").asInt(-1);
        count = stored.path("count").asInt();
        original = stored.path("original").asInt();
    }

    /** Whether {@link #of} needs this SSTable. */
    static boolean needs(Version.Table table) {
        return table.overlaps(KEY, KEY);
    }

    /** Reads the metadata key of a partition with foreign rows. */
    static Owner of(Rows.Source source, RocksDB db) throws IOException, RocksDBException {
        byte[] stored = db.get(KEY);
        Owner owner = stored == null ? null : new Owner(new ObjectMapper().readTree(stored));
        if (owner == null || owner.index != source.partition.index || owner.original < 1 || owner.count < owner.original) {
            throw new IOException(source + " has rows of other partitions, and no valid metadata key \"owner\": the backup is damaged");
        }
        return owner;
    }

    /** Only the splits decide, so a row that was written to the wrong partition is kept by exactly one half. */
    boolean keeps(byte[] key, int length) {
        return Keys.partition(key, length, count) / original == index / original;
    }
}
