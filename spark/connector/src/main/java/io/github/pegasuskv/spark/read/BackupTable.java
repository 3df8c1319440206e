package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.KeyRanges;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Snapshot;
import io.github.pegasuskv.spark.backup.State;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Times;
import io.github.pegasuskv.spark.format.Values;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Instant;
import java.time.ZoneId;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.catalyst.util.DateTimeUtils;
import org.apache.spark.sql.connector.catalog.SupportsRead;
import org.apache.spark.sql.connector.catalog.TableCapability;
import org.apache.spark.sql.connector.read.Scan;
import org.apache.spark.sql.connector.read.ScanBuilder;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

/**
 * A table in a backup, or the changes between two. A table from {@code load} stands for one backup from the moment when
 * Spark asks for its schema: newer ones do not change what a DataFrame holds. Until then nothing is read, since Spark
 * makes a table for writes too. A catalog table is resolved when a query is planned, because the query may add options.
 */
public final class BackupTable implements SupportsRead {
    private final Map<String, String> properties;
    private final Origin origin;
    private final Map<Map<String, String>, Resolved> resolved = new HashMap<>(); // by options; guarded by this

    /** How Spark came by the table. */
    public enum Origin {
        /** From load, or a temporary view. */
        LOAD,
        /** From a catalog. */
        CATALOG,
        /** From a catalog, with AS OF. */
        TIME_TRAVEL
    }

    /** What the options stand for. */
    static final class Resolved {
        final ReadRequest request;
        final Configuration conf;
        final Snapshot snapshot;
        final Snapshot from; // null unless changes are asked for
        private final Instant readAt = Instant.now();

        Resolved(Map<String, String> options) throws IOException {
            SparkSession spark = SparkSession.active();
            request = new ReadRequest(options, zone(spark));
            conf = spark.sessionState().newHadoopConf();
            snapshot = open(spark, request.path, request.table, request.state);
            from = !request.changes ? null
                : open(spark, request.changesFromPath, request.changesFromTable, request.changesFrom);
        }

        private Snapshot open(SparkSession spark, String path, String table, State state) throws IOException {
            Snapshot opened = Snapshot.find(path, conf, table, state).open(request.keyFile, request.exact, request.history, conf);
            KeyExposure.check(spark.sparkContext(), opened);
            return opened;
        }

        /** The key ranges in which each group of partitions is read. */
        List<List<Range>> ranges(List<List<Source>> groups, KeySelection selection) {
            try {
                return KeyRanges.of(groups, selection, request.splitBytes, conf);
            } catch (IOException e) {
                throw new UncheckedIOException(e.getMessage(), e);
            }
        }

        /** When the rows must be live: now where a backup is read, then where a time was asked for. */
        long liveSeconds() {
            return request.liveSeconds(snapshot.seconds(), snapshot.isOfTime() ? snapshot.seconds() : Values.seconds(readAt));
        }
    }

    /** The table that the options of a read describe. */
    public BackupTable(Map<String, String> properties, Origin origin) {
        this.properties = properties;
        this.origin = origin;
    }

    /** The columns of what the options describe. Nothing is read for it. */
    public static StructType schema(Map<String, String> properties) {
        return ReadRequest.schema(properties);
    }

    /** Checks the names and values of options, and returns them with lower-case names. Nothing is read for it. */
    public static Map<String, String> check(Map<String, String> properties) {
        Map<String, String> options = TableOptions.ofTable(properties);
        new ReadRequest(options, zone(SparkSession.active()));
        return options;
    }

    /** The zone of times without an offset: that of the session. */
    public static ZoneId zone(SparkSession spark) {
        return DateTimeUtils.getZoneId(spark.conf().get("spark.sql.session.timeZone"));
    }

    /** The options of this table, overridden by those of a query. */
    Map<String, String> merge(Map<String, String> query) {
        return TableOptions.merge(properties, query, origin == Origin.TIME_TRAVEL);
    }

    /** Likewise for a query of a view, which has options of its own. A view from load stays on its backup. */
    Map<String, String> ofView(Map<String, String> view, Map<String, String> query) {
        Map<String, String> defined = merge(view);
        Map<String, String> options = TableOptions.merge(defined, query, origin == Origin.TIME_TRAVEL);
        boolean sameTable = options.get("path").equals(defined.get("path"))
            && Objects.equals(options.get("table"), defined.get("table"));
        if (origin == Origin.LOAD && sameTable && !TableOptions.selectsState(options)) {
            options.put("backup", resolve(defined).snapshot.manifest.id);
        }
        return options;
    }

    private synchronized Resolved resolve(Map<String, String> options) {
        return resolved.computeIfAbsent(options, o -> {
            try {
                return new Resolved(o);
            } catch (IOException e) {
                throw new UncheckedIOException(e.getMessage(), e);
            }
        });
    }

    @Override
    public synchronized String name() {
        if (origin == Origin.LOAD && !resolved.isEmpty()) {
            return "pegasus " + resolve(TableOptions.ofTable(properties)).snapshot;
        }
        CaseInsensitiveStringMap options = new CaseInsensitiveStringMap(properties);
        return "pegasus " + (options.containsKey("table") ? "table " + options.get("table") + " at " : "")
            + options.get("path");
    }

    @Override
    @SuppressWarnings("deprecation") // its successor came with 3.4 and falls back to it
    public StructType schema() {
        if (origin == Origin.LOAD) {
            Map<String, String> options = TableOptions.ofTable(properties);
            if (!awaitsSession(options)) {
                resolve(options);
            }
        }
        return schema(properties);
    }

    /** Spark 3.5 activates a DataFrame's session only to plan a query, so its time zone is not known during load. */
    private static boolean awaitsSession(Map<String, String> options) {
        return SparkSession.active().version().startsWith("3.")
            && Stream.of("asof", "changesfrom", "liveat").anyMatch(name -> Times.isLocal(options.getOrDefault(name, "")));
    }

    @Override
    public Set<TableCapability> capabilities() {
        return EnumSet.of(TableCapability.BATCH_READ); // no BATCH_WRITE: then Spark comes to CreatableRelationProvider
    }

    @Override
    public ScanBuilder newScanBuilder(CaseInsensitiveStringMap options) {
        Map<String, String> merged = merge(options);
        if (!schema(merged).equals(schema(properties))) {
            throw new IllegalArgumentException("options strings and changesFrom change the columns of " + name()
                + ", which Spark has already fixed: set them on the table or its catalog, or use load");
        }
        Resolved r = resolve(merged);
        if (r.from == null) {
            return new RowScanBuilder(r);
        }
        return new TableScanBuilder(r, schema(merged)) {
            @Override
            public Scan build() {
                return ChangeScan.of(table, task(), columns);
            }
        };
    }
}
