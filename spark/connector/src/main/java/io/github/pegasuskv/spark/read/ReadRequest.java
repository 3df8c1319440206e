package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.KeyRanges;
import io.github.pegasuskv.spark.backup.State;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Timelines;
import io.github.pegasuskv.spark.format.Times;
import io.github.pegasuskv.spark.format.Values;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.ZoneId;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import org.apache.spark.network.util.JavaUtils;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

/** The options of a read. */
final class ReadRequest {
    static final Set<String> KNOWN = Set.of("path", "table", "backup", "asof", "versionasof", "timestampasof", "exact",
        "liveat", "expired", "tombstones", "hashkeyprefix", "sortkeyprefix", "strings", "splitsize", "taskperpartition",
        "changesfrom", "changesfrompath", "changesfromtable", "timetags", "keyfile", "history");

    final String path;
    final String keyFile; // of encrypted backups, null = as Hadoop's configuration says
    final String table;
    final State state;
    final boolean exact; // a time is the very time, not that of the newest cut before
    final Long history; // of the log archive, where it has several; null = the only one that covers the time
    final boolean expired;
    final boolean tombstones;
    final boolean timetags;
    final Text text;
    final long splitBytes;
    final boolean taskPerPartition;
    final boolean changes;
    final State changesFrom;
    final String changesFromPath;
    final String changesFromTable;
    private final boolean liveAtCut;
    private final Instant liveAt; // null = at the cut, or by default
    private final String hashKeyPrefix;
    private final String sortKeyPrefix;

    /** Parses options that {@link TableOptions} has checked. Times without an offset are in zone. */
    ReadRequest(Map<String, String> checked, ZoneId zone) {
        CaseInsensitiveStringMap options = new CaseInsensitiveStringMap(checked);
        path = options.get("path");
        if (path == null) {
            throw new IllegalArgumentException("the folder of the backups is missing: load(\"hdfs://...\"), or option path, "
                + "with exactly one folder");
        }
        keyFile = options.get("keyFile");
        table = options.get("table");
        if (options.containsKey("backup") && options.containsKey("asOf")) {
            throw new IllegalArgumentException("options backup and asOf exclude each other");
        }
        state = options.containsKey("asOf") ? State.ofTime("asOf", options.get("asOf"), zone)
            : State.ofBackup(options.get("backup"));
        exact = flag(options, "exact", false);
        history = options.containsKey("history") ? history(options.get("history")) : null;
        expired = flag(options, "expired", false);
        tombstones = flag(options, "tombstones", false);
        timetags = flag(options, "timetags", true);
        text = text(options);
        splitBytes = options.containsKey("splitSize") ? size(options.get("splitSize")) : KeyRanges.DEFAULT_SIZE;
        taskPerPartition = flag(options, "taskPerPartition", false);
        liveAtCut = "cut".equalsIgnoreCase(options.get("liveAt"));
        liveAt = liveAtCut || !options.containsKey("liveAt") ? null : liveAt(options.get("liveAt"), zone);
        hashKeyPrefix = options.get("hashKeyPrefix");
        sortKeyPrefix = options.get("sortKeyPrefix");
        changesFrom = State.ofBackupOrTime("changesFrom", options.get("changesFrom"), zone);
        changesFromPath = options.getOrDefault("changesFromPath", path);
        changesFromTable = options.getOrDefault("changesFromTable", table);
        changes = isForChanges(options);
        if (changes && (expired || tombstones)) {
            throw new IllegalArgumentException("options expired and tombstones have no meaning for changes, which are between live rows");
        }
        if (changes && taskPerPartition) {
            throw new IllegalArgumentException("option taskPerPartition has no meaning for changes: remove it");
        }
    }

    /** The columns that the options lead to. */
    static StructType schema(Map<String, String> properties) {
        CaseInsensitiveStringMap options = new CaseInsensitiveStringMap(properties);
        return isForChanges(options) ? ChangeColumn.schema(text(options)) : RowColumn.schema(text(options));
    }

    private static boolean isForChanges(CaseInsensitiveStringMap options) {
        return options.keySet().stream().anyMatch(name -> name.startsWith("changesfrom"));
    }

    private static Text text(CaseInsensitiveStringMap options) {
        return options.get("strings") == null ? Text.FALSE : Text.parse(options.get("strings"));
    }

    private static boolean flag(CaseInsensitiveStringMap options, String name, boolean byDefault) {
        try {
            return options.getBoolean(name, byDefault);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("option " + name + " is \"" + options.get(name) + "\": want true or false", e);
        }
    }

    private static long history(String text) {
        try {
            return Timelines.parseId(text);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("option history is \"" + text + "\": want the 16 hex digits that a read without it lists", e);
        }
    }

    private static long size(String text) {
        String wrong = "option splitSize is \"" + text + "\": want a positive size such as 256m or 2g";
        try {
            long bytes = JavaUtils.byteStringAsBytes(text.toLowerCase(Locale.ROOT).replace("ib", "b"));
            if (bytes > 0) {
                return bytes;
            }
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException(wrong, e);
        }
        throw new IllegalArgumentException(wrong);
    }

    private static Instant liveAt(String text, ZoneId zone) {
        return Times.isLatest(text) ? Instant.now() : Times.parse("liveAt", text, zone, Instant.now());
    }

    /** The time at which rows must be live, seconds since 2016, where that of the table and of those without an option are these. */
    long liveSeconds(long ofTable, long byDefault) {
        return liveAtCut ? ofTable : liveAt == null ? byDefault : Values.seconds(liveAt);
    }

    /** The rows that the options select by their keys. */
    KeySelection selection() {
        return KeySelection.ALL.withHashRange(prefix(hashKeyPrefix)).withSortRange(prefix(sortKeyPrefix));
    }

    private static Range prefix(String text) {
        return text == null ? Range.ALL : Range.prefix(text.getBytes(StandardCharsets.UTF_8));
    }
}
