package io.github.pegasuskv.spark;

import io.github.pegasuskv.spark.backup.KeyRanges;
import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.backup.Snapshot;
import io.github.pegasuskv.spark.backup.State;
import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Values;
import io.github.pegasuskv.spark.read.BackupTable;
import io.github.pegasuskv.spark.read.KeyExposure;
import io.github.pegasuskv.spark.read.Task;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.api.java.JavaSparkContext;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import scala.Tuple2;

/**
 * Compares a table in two backups, of one cluster or of two, whatever their partition counts. The digests are computed anew from the files,
 * of the rows that are live at the later of the two cuts.
 */
public final class Verify {
    private static final int LISTED = 100;

    private final SparkSession spark;
    private final Snapshot left;
    private final Snapshot right;
    private final boolean timetags;
    private final Visibility live;

    private Verify(SparkSession spark, Snapshot left, Snapshot right, boolean timetags) {
        this.spark = spark;
        this.left = left;
        this.right = right;
        this.timetags = timetags;
        this.live = new Visibility(Math.max(left.seconds(), right.seconds()), false, false);
    }

    /**
     * Opens both sides. Each is the folder of its backups, then optionally @ and the ID of one or a time; without it, the newest one
     * counts. Without timetags, rows that differ in nothing else are equal, as they are after a load or a restore that gave them new ones.
     */
    public static Verify of(SparkSession spark, String table, String left, String right, boolean timetags) throws IOException {
        return new Verify(spark, find(spark, table, left), find(spark, table, right), timetags);
    }

    private static Snapshot find(SparkSession spark, String table, String side) throws IOException {
        int at = side.lastIndexOf('@');
        boolean named = at > side.lastIndexOf('/'); // an address may have a user in it
        Configuration conf = spark.sessionState().newHadoopConf();
        State state = State.ofBackupOrTime("of a side, after the @", named ? side.substring(at + 1) : null,
            BackupTable.zone(spark));
        Snapshot snapshot = Snapshot.find(named ? side.substring(0, at) : side, conf, table, state).open(null, false, conf);
        KeyExposure.check(spark.sparkContext(), snapshot);
        return snapshot;
    }

    /** The digest of the first side. */
    public Digest left() {
        return digest(left);
    }

    /** The digest of the second side. */
    public Digest right() {
        return digest(right);
    }

    private Digest digest(Snapshot side) {
        Configuration conf = spark.sessionState().newHadoopConf();
        Task task = new Task(conf, KeySelection.ALL);
        Visibility at = live;
        boolean content = !timetags;
        List<Tuple2<Source, Range>> parts = parts(side.sources(), conf);
        return new JavaSparkContext(spark.sparkContext()).parallelize(parts, parts.size())
            .map(part -> digest(task, part._1(), part._2(), at, content))
            .reduce((a, b) -> {
                a.merge(b);
                return a;
            });
    }

    private static List<Tuple2<Source, Range>> parts(List<Source> sources, Configuration conf) {
        List<List<Source>> groups = sources.stream().map(List::of).collect(Collectors.toList());
        List<Tuple2<Source, Range>> parts = new ArrayList<>();
        try {
            List<List<Range>> ranges = KeyRanges.of(groups, KeySelection.ALL, KeyRanges.DEFAULT_SIZE, conf);
            for (int i = 0; i < sources.size(); i++) {
                for (Range range : ranges.get(i)) {
                    parts.add(new Tuple2<>(sources.get(i), range));
                }
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e.getMessage(), e);
        }
        return parts;
    }

    private static Digest digest(Task task, Source source, Range range, Visibility live, boolean content)
            throws IOException {
        Digest digest = new Digest(content);
        try (Rows rows = task.open(source, range, live, true)) {
            while (rows.next()) {
                byte[] data = rows.data();
                digest.add(rows.key(), rows.keyLength(), rows.expiry(), rows.timetag(), data, 0, data.length);
            }
        }
        return digest;
    }

    /** The keys that differ, as changes that lead from the first side to the second; none if both are equal. */
    public Dataset<Row> differences() {
        return spark.read().format("pegasus")
            .option("table", right.table.name).option(right.isOfTime() ? "asOf" : "backup", right.when())
            .option("changesFromPath", left.root).option("changesFromTable", left.table.name).option("changesFrom", left.when())
            .option("liveAt", Instant.ofEpochSecond(live.atSeconds + Values.EPOCH_UNIX_SECONDS).toString())
            .option("timetags", timetags)
            .load(right.root);
    }

    /** For spark-submit: TABLE LEFT RIGHT [content]. Ends with 0 if both sides are equal, with 1 if not. */
    public static void main(String[] args) throws IOException {
        if (args.length < 3 || args.length > 4 || args.length == 4 && !args[3].equals("content")) {
            System.err.println("usage: Verify TABLE FOLDER[@BACKUP] FOLDER[@BACKUP] [content]\n"
                + "compares a table in two backups; \"content\" leaves out when and where rows were written");
            System.exit(2);
        }
        SparkSession spark = SparkSession.builder().appName("pegasus verify " + args[0]).getOrCreate();
        boolean equal = of(spark, args[0], args[1], args[2], args.length == 3).report();
        spark.stop();
        System.exit(equal ? 0 : 1);
    }

    /** Prints both digests, and the first keys that differ. Returns whether the sides are equal. */
    boolean report() {
        Digest a = left();
        Digest b = right();
        System.out.println(left + ": " + a);
        System.out.println(right + ": " + b);
        if (a.equals(b)) {
            System.out.println("equal");
            return true;
        }
        System.out.println("different, the first " + LISTED
            + " keys (insert: only in the second, delete: only in the first), in hex and as text:");
        differences().selectExpr("change", "hex(hash_key) as hash_key", "hex(sort_key) as sort_key",
            "decode(hash_key, 'iso-8859-1') as hash_text", "decode(sort_key, 'iso-8859-1') as sort_text").show(LISTED, false);
        return false;
    }
}
