package io.github.pegasuskv.spark.write;

import io.github.pegasuskv.spark.backup.Snapshot;
import io.github.pegasuskv.spark.backup.State;
import java.io.IOException;
import java.time.Instant;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

/** The options of a write. */
final class WriteRequest {
    private static final Set<String> KNOWN = Set.of("path", "table", "partitions", "shapefrom", "onduplicate", "orderby", "loadid",
        "clusteruuid");

    /** What becomes of rows with the same key. */
    enum OnDuplicate { FAIL, FIRST, LAST }

    final String path;
    final String table;
    final int partitions;
    final OnDuplicate onDuplicate;
    final String orderBy; // a column, null = none
    final String loadId;
    final String clusterUuid;
    final Instant started = Instant.now();

    WriteRequest(Map<String, String> properties, Configuration conf) throws IOException {
        CaseInsensitiveStringMap options = new CaseInsensitiveStringMap(properties);
        for (String name : options.keySet()) {
            if (!KNOWN.contains(name)) {
                throw new IllegalArgumentException("unknown option " + name + ": want some of " + new TreeSet<>(KNOWN));
            }
        }
        path = require(options, "path", "the folder of the new dataset");
        table = require(options, "table", "the name of the table that the dataset is for");
        partitions = partitions(options, conf);
        orderBy = options.get("orderBy");
        onDuplicate = onDuplicate(options.getOrDefault("onDuplicate", orderBy == null ? "fail" : "last"));
        loadId = options.getOrDefault("loadId", UUID.randomUUID().toString());
        clusterUuid = options.getOrDefault("clusterUuid", "");
    }

    private static String require(CaseInsensitiveStringMap options, String name, String what) {
        String value = options.get(name);
        if (value == null || value.isEmpty()) {
            throw new IllegalArgumentException("option " + name + " is missing: " + what);
        }
        return value;
    }

    private int partitions(CaseInsensitiveStringMap options, Configuration conf) throws IOException {
        if (options.containsKey("partitions") == options.containsKey("shapeFrom")) {
            throw new IllegalArgumentException("want one of the options partitions (how many the table has) and "
                + "shapeFrom (a folder of backups that have it)");
        }
        int count = options.containsKey("partitions") ? count(options.get("partitions"))
            : Snapshot.find(options.get("shapeFrom"), conf, table, State.NEWEST_BACKUP).table.partitionCount;
        if (count < 1 || count > SetManifest.MAX_PARTITIONS) {
            throw new IllegalArgumentException("option partitions is " + count + ": want 1 to " + SetManifest.MAX_PARTITIONS);
        }
        return count;
    }

    private static int count(String text) {
        try {
            return Integer.parseInt(text);
        } catch (NumberFormatException e) {
            throw new IllegalArgumentException("option partitions is \"" + text + "\": want a whole number", e);
        }
    }

    private static OnDuplicate onDuplicate(String text) {
        try {
            return OnDuplicate.valueOf(text.toUpperCase(Locale.ROOT));
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("option onDuplicate is \"" + text + "\": want fail, first or last", e);
        }
    }
}
