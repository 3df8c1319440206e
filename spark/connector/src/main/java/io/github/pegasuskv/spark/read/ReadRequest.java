package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Backups;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Values;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

/** The options of a read. */
final class ReadRequest {
    private static final Set<String> KNOWN = Set.of("path", "table", "backup", "asof", "exact", "liveat", "expired", "tombstones", "hashkeyprefix",
        "sortkeyprefix",
        "changesfrom", "changesfrompath", "changesfromtable", "timetags", "keyfile");
    /** What a catalog of Spark's adds to the options of a table. */
    private static final Set<String> OF_CATALOGS = Set.of("provider", "location", "owner", "external", "comment", "is_managed_location",
        "paths",
        "serialization.format");

    final String path;
    final String keyFile; // of encrypted backups, null = as Hadoop's configuration says
    final String table;
    final String backup; // an ID; or a time, for the table as it was then; null = the newest
    final boolean exact; // a time is the very time, not that of the newest cut before
    final boolean expired;
    final boolean tombstones;
    final boolean timetags;
    final boolean changes;
    final String changesFrom;
    final String changesFromPath;
    final String changesFromTable;
    private final String liveAt;
    private final String hashKeyPrefix;
    private final String sortKeyPrefix;

    ReadRequest(Map<String, String> properties) {
        CaseInsensitiveStringMap options = new CaseInsensitiveStringMap(properties);
        for (String name : options.keySet()) {
            if (!KNOWN.contains(name) && !OF_CATALOGS.contains(name) && !name.startsWith("option.")) {
                throw new IllegalArgumentException("unknown option " + name + ": want some of " + new TreeSet<>(KNOWN));
            }
        }
        path = options.containsKey("path") ? options.get("path") : options.get("location");
        if (path == null) {
            throw new IllegalArgumentException("the folder of the backups is missing: load(\"hdfs://...\"), or option path");
        }
        keyFile = options.get("keyFile");
        table = options.get("table");
        if (options.containsKey("backup") && options.containsKey("asOf")) {
            throw new IllegalArgumentException("options backup and asOf exclude each other");
        }
        backup = options.containsKey("asOf") ? Backups.parseTime("asOf", options.get("asOf")).toString() : checkId(options.get("backup"));
        exact = options.getBoolean("exact", false);
        expired = options.getBoolean("expired", false);
        tombstones = options.getBoolean("tombstones", false);
        timetags = options.getBoolean("timetags", true);
        liveAt = options.get("liveAt");
        hashKeyPrefix = options.get("hashKeyPrefix");
        sortKeyPrefix = options.get("sortKeyPrefix");
        changesFrom = options.get("changesFrom");
        changesFromPath = options.getOrDefault("changesFromPath", path);
        changesFromTable = options.getOrDefault("changesFromTable", table);
        changes = isForChanges(properties);
        if (changes && (expired || tombstones)) {
            throw new IllegalArgumentException("options expired and tombstones have no meaning for changes, which are between live rows");
        }
    }

    /** Whether the options ask for changes, not for rows. */
    static boolean isForChanges(Map<String, String> properties) {
        return new CaseInsensitiveStringMap(properties).keySet().stream().anyMatch(name -> name.startsWith("changesfrom"));
    }

    private static String checkId(String backup) {
        if (backup != null && !Backups.isId(backup)) {
            throw new IllegalArgumentException("option backup: \"" + backup + "\" is not a backup ID: want one such as "
                + "20261201T101500.123456Z-7f3a, or option asOf with a time");
        }
        return backup;
    }

    /** The time at which rows must be live, seconds since 2016, where that of the table and of those without an option are these. */
    long liveSeconds(long ofTable, long byDefault) {
        return liveAt == null ? byDefault : "cut".equalsIgnoreCase(liveAt) ? ofTable : Values.seconds(Backups.parseTime("liveAt", liveAt));
    }

    /** The rows that the options select by their keys. */
    KeySelection selection() {
        return KeySelection.ALL.withHashRange(prefix(hashKeyPrefix)).withSortRange(prefix(sortKeyPrefix));
    }

    private static Range prefix(String text) {
        return text == null ? Range.ALL : Range.prefix(text.getBytes(StandardCharsets.UTF_8));
    }
}
