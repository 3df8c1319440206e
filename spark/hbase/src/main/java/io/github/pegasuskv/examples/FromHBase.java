package io.github.pegasuskv.examples;

import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.HConstants;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptor;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.io.ImmutableBytesWritable;
import org.apache.hadoop.hbase.mapreduce.TableInputFormat;
import org.apache.hadoop.hbase.mapreduce.TableMapReduceUtil;
import org.apache.hadoop.hbase.mapreduce.TableSnapshotInputFormat;
import org.apache.hadoop.hbase.mapreduce.TableSnapshotInputFormatImpl;
import org.apache.hadoop.hbase.shaded.protobuf.generated.SnapshotProtos.SnapshotDescription;
import org.apache.hadoop.hbase.snapshot.SnapshotManifest;
import org.apache.hadoop.hbase.util.Bytes;
import org.apache.hadoop.mapreduce.Job;
import org.apache.spark.api.java.JavaSparkContext;
import org.apache.spark.sql.SparkSession;

/**
 * Writes a bulk-load dataset from the files of an HBase snapshot. It does not scan a live table, because region servers remove the
 * TTLs of cells from their answers, and such a scan is not of one moment.
 */
public final class FromHBase {
    private static final String USAGE = String.join("\n",
        "usage: spark-submit --driver-class-path 'LIB/*' --conf 'spark.executor.extraClassPath=LIB/*' \\",
        "         --jars pegasus-spark.jar pegasus-from-hbase.jar OPTIONS",
        "LIB is a copy of spark/hbase/target/lib on each machine. The options are:",
        "  --root URL       HBase's hbase.rootdir, or the folder that the snapshot was exported to",
        "  --snapshot NAME  the snapshot to read",
        "  --scratch URL    a folder for links to its files: on the same file system, outside the root",
        "  --table NAME     the Pegasus table that the dataset is for",
        "  --partitions N   the partition count of that table",
        "  --to URL         the folder of the new dataset",
        "  --family NAME    optional: read only this family, with the qualifier alone as the sort key;",
        "                   otherwise all families are read, and the sort key is family:qualifier");
    private static final List<String> REQUIRED = List.of("--root", "--snapshot", "--scratch", "--table", "--partitions", "--to");

    private FromHBase() {}

    public static void main(String[] args) throws IOException {
        Map<String, String> options = parse(args);
        // HBase uses package-private classes of Hadoop, so both need the same class loader.
        require(Configuration.class.getResource("/hbase-default.xml") != null, "HBase must be on Spark's class path, not in --jars");
        String name = options.get("--snapshot");
        String only = options.get("--family");
        // HBase gives the length of each region as 0, so by default Spark would skip them all.
        try (SparkSession spark = SparkSession.builder().config("spark.hadoopRDD.ignoreEmptySplits", false).getOrCreate()) {
            JavaSparkContext context = JavaSparkContext.fromSparkContext(spark.sparkContext());
            Job job = Job.getInstance(HBaseConfiguration.create(context.hadoopConfiguration()));
            Configuration conf = job.getConfiguration();
            Path root = new Path(options.get("--root"));
            conf.set(HConstants.HBASE_DIR, root.toString());
            conf.setBoolean("hbase.hregion.memstore.mslab.enabled", false); // otherwise only a region server can close a region
            conf.setBoolean(TableSnapshotInputFormatImpl.SNAPSHOT_INPUTFORMAT_SCAN_METRICS_ENABLED, false); // they cost more than the scan
            require(root.getFileSystem(conf).exists(new Path(root, HConstants.SNAPSHOT_DIR_NAME + "/" + name)),
                "there is no snapshot " + name + " in " + root);
            SnapshotManifest snapshot = TableSnapshotInputFormatImpl.getSnapshotManifest(conf, name, root, root.getFileSystem(conf));
            require(snapshot.getSnapshotDescription().getType() != SnapshotDescription.Type.SKIPFLUSH,
                "snapshot " + name + " lacks the writes that were in memory: take one without SKIP_FLUSH");

            Map<String, Integer> ttls = new TreeMap<>();
            for (ColumnFamilyDescriptor family : snapshot.getTableDescriptor().getColumnFamilies()) {
                // MIN_VERSIONS keeps the newest version beyond the family's TTL.
                ttls.put(family.getNameAsString(), family.getMinVersions() > 0 ? HConstants.FOREVER : family.getTimeToLive());
            }
            require(only == null || ttls.containsKey(only), "there is no family " + only + ", only " + ttls.keySet());
            // The scan applies deletes and TTLs, and reads MOB files. In batches, a wide row need not fit in memory.
            Scan scan = new Scan().readVersions(1).setBatch(100);
            if (only != null) {
                scan.addFamily(Bytes.toBytes(only));
            }
            conf.set(TableInputFormat.SCAN, TableMapReduceUtil.convertScanToString(scan));

            Cells cells = new Cells(ttls, only == null, spark.sparkContext().collectionAccumulator());
            TableSnapshotInputFormat.setInput(job, name, new Path(options.get("--scratch")));
            try {
                var results = context.newAPIHadoopRDD(conf, TableSnapshotInputFormat.class, ImmutableBytesWritable.class, Result.class);
                spark.createDataFrame(results.values().flatMap(cells), Cells.SCHEMA).write().format("pegasus")
                    .option("table", options.get("--table")).option("partitions", options.get("--partitions")).save(options.get("--to"));
            } finally {
                TableSnapshotInputFormat.cleanRestoreDir(job, name);
            }
            System.out.println("families read: " + (only == null ? ttls.keySet() : only + " of " + ttls.keySet()));
            cells.printCounts();
        }
    }

    private static Map<String, String> parse(String[] args) {
        Map<String, String> options = new HashMap<>();
        for (int i = 0; i < args.length; i += 2) {
            require(REQUIRED.contains(args[i]) || args[i].equals("--family"), "unknown option " + args[i]);
            require(i + 1 < args.length && !args[i + 1].isEmpty() && !args[i + 1].startsWith("--"), args[i] + " needs a value");
            require(options.put(args[i], args[i + 1]) == null, args[i] + " is given twice");
        }
        REQUIRED.forEach(option -> require(options.containsKey(option), option + " is missing"));
        require(options.get("--partitions").matches("[1-9][0-9]{0,3}"), "--partitions needs a number, such as 8");
        return options;
    }

    private static void require(boolean condition, String problem) {
        if (!condition) {
            System.err.println("error: " + problem + "\n" + USAGE);
            System.exit(2);
        }
    }
}
