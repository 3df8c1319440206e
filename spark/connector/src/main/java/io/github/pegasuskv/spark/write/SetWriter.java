package io.github.pegasuskv.spark.write;

import static org.apache.spark.sql.functions.col;
import static org.apache.spark.sql.functions.concat;
import static org.apache.spark.sql.functions.greatest;
import static org.apache.spark.sql.functions.least;
import static org.apache.spark.sql.functions.lit;
import static org.apache.spark.sql.functions.raise_error;
import static org.apache.spark.sql.functions.udf;
import static org.apache.spark.sql.functions.when;

import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.Keys;
import io.github.pegasuskv.spark.format.Values;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.ObjectStreamClass;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.sql.Column;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Encoders;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SaveMode;
import org.apache.spark.sql.api.java.UDF1;
import org.apache.spark.sql.api.java.UDF2;
import org.apache.spark.sql.types.DataType;
import org.apache.spark.sql.types.DataTypes;
import org.apache.spark.sql.types.NumericType;
import org.apache.spark.unsafe.hash.Murmur3_x86_32;

/**
 * Makes a set of a DataFrame: spreads its rows over the table's partitions, sorts them by their encoded keys, and has tasks write the
 * tables.
 */
public final class SetWriter {
    private static final Set<String> KEY_AND_VALUE = Set.of("hash_key", "sort_key", "value");
    /** When a row expires: as this connector names it, as an export of a backup does, and relative. */
    private static final List<String> EXPIRY = List.of("expire_ts", "expires_at", "ttl");
    /** Columns of a backup's rows that a set has no place for, by the same two. */
    private static final Set<String> LEFT_OUT = Set.of("timetag", "write_time", "cluster_id", "partition", "written_at", "cluster");
    private static final int HASH_SEED = 42; // of Spark's repartition

    private final WriteRequest request;
    private final Configuration conf;
    private final Dataset<Row> data;

    private SetWriter(WriteRequest request, Configuration conf, Dataset<Row> data) {
        this.request = request;
        this.conf = conf;
        this.data = data;
    }

    /** Writes the set that the options describe; docs/guides/spark.md lists them. */
    public static void write(SaveMode mode, Map<String, String> options, Dataset<Row> data) throws IOException {
        Configuration conf = data.sparkSession().sessionState().newHadoopConf();
        WriteRequest request = new WriteRequest(options, conf);
        new SetWriter(request, conf, data).write(mode);
    }

    private void write(SaveMode mode) throws IOException {
        Dataset<Row> rows = rows(); // first, since it finds columns that are missing
        SetFolder folder = new SetFolder(request.path, conf);
        if (!folder.begin(mode)) {
            return;
        }
        try {
            WriteTask task = new WriteTask(conf, folder.building(), request.partitions, request.onDuplicate);
            folder.commit(manifest(rows.mapPartitions(task, Encoders.BINARY()).collectAsList()), mode);
        } finally {
            folder.end();
        }
    }

    /** Columns key, expiry, value; spread and sorted. */
    private Dataset<Row> rows() {
        checkColumns();
        Column key = udf((UDF2<byte[], byte[], byte[]>) SetWriter::encode, DataTypes.BinaryType)
            .apply(binary("hash_key"), has("sort_key") ? binary("sort_key") : lit(new byte[0]));
        Column order = request.orderBy == null ? lit(0) : col(request.orderBy);
        int[] slots = slots(request.partitions);
        Column slot = udf((UDF1<byte[], Integer>) k -> slots[Keys.partition(k, k.length, slots.length)], DataTypes.IntegerType)
            .apply(col("key"));
        return data.select(key.as("key"), expiry().as("expiry"), binary("value").as("value"), order.as("order"))
            .repartition(request.partitions, slot)
            .sortWithinPartitions("key", "order", "expiry", "value");
    }

    private static byte[] encode(byte[] hashKey, byte[] sortKey) {
        if (hashKey == null || sortKey == null) {
            throw new IllegalArgumentException("a row's " + (hashKey == null ? "hash_key" : "sort_key") + " is null: an empty key is X''");
        }
        return Keys.encode(hashKey, sortKey);
    }

    /** Spark's repartition takes a number to the partition of its hash: for each partition, a number that leads there. */
    private static int[] slots(int count) {
        int[] slots = new int[count];
        Arrays.fill(slots, -1);
        for (int number = 0, left = count; left > 0; number++) {
            int at = Math.floorMod(Murmur3_x86_32.hashInt(number, HASH_SEED), count);
            if (slots[at] < 0) {
                slots[at] = number;
                left--;
            }
        }
        return slots;
    }

    /** Seconds since 2016, 0 = never. What has expired before that time has expired in its first second. */
    private Column expiry() {
        String name = EXPIRY.stream().filter(this::has).findFirst().orElse(null);
        Column never = lit(0L);
        if (name == null) {
            return never;
        }
        Column number = col(name).cast(DataTypes.LongType);
        if (name.equals("ttl")) {
            Column end = least(number, lit(WriteTask.MAX_EXPIRY)).plus(Values.seconds(request.started)); // tasks refuse what is above
            Column wrong = concat(lit("a row's ttl is "), col(name).cast(DataTypes.StringType),
                lit(": want whole seconds, or 0 for never"));
            return when(col(name).isNull(), never)
                .when(number.geq(0).and(number.equalTo(col(name))), when(number.equalTo(0), never).otherwise(end))
                .otherwise(raise_error(wrong).cast(DataTypes.LongType));
        }
        return when(number.isNull(), never).otherwise(greatest(number.minus(Values.EPOCH_UNIX_SECONDS), lit(1L)));
    }

    private boolean has(String column) {
        return Arrays.stream(data.columns()).anyMatch(c -> c.equalsIgnoreCase(column));
    }

    private Column binary(String column) {
        DataType type = data.schema().apply(find(column)).dataType();
        if (!type.equals(DataTypes.BinaryType) && !type.equals(DataTypes.StringType)) {
            throw new IllegalArgumentException("column " + column + " is " + type.simpleString()
                + ": want binary, or a string, which is written as UTF-8");
        }
        return col(column).cast(DataTypes.BinaryType);
    }

    private String find(String column) {
        return Arrays.stream(data.columns()).filter(c -> c.equalsIgnoreCase(column)).findFirst()
            .orElseThrow(() -> new IllegalArgumentException("column " + column + " is missing: there are "
                + String.join(", ", data.columns())));
    }

    private void checkColumns() {
        for (String column : data.columns()) {
            String name = column.toLowerCase(Locale.ROOT);
            if (!KEY_AND_VALUE.contains(name) && !EXPIRY.contains(name) && !LEFT_OUT.contains(name)
                && !column.equalsIgnoreCase(request.orderBy)) {
                throw new IllegalArgumentException("column " + column
                    + " is not a column of a bulk-load dataset: want hash_key, sort_key, value, and expire_ts or ttl");
            }
        }
        List<String> expiry = EXPIRY.stream().filter(this::has).collect(Collectors.toList());
        if (expiry.size() > 1) {
            throw new IllegalArgumentException("columns " + String.join(" and ", expiry) + " exclude each other");
        }
        for (String name : expiry) {
            DataType type = data.schema().apply(find(name)).dataType();
            if (name.equals("ttl") && !(type instanceof NumericType)) {
                throw new IllegalArgumentException("column ttl is " + type.simpleString()
                    + ": want a number of seconds: a text such as 36h must be turned into one first");
            }
            if (!name.equals("ttl") && !type.equals(DataTypes.TimestampType)) {
                throw new IllegalArgumentException("column " + name + " is " + type.simpleString() + ": want timestamp");
            }
        }
    }

    private SetManifest manifest(List<byte[]> results) throws IOException {
        SetManifest set = new SetManifest();
        set.loadId = request.loadId;
        set.createdUnixMs = System.currentTimeMillis();
        String version = SetWriter.class.getPackage().getImplementationVersion();
        set.createdBy = "pegasus-spark " + (version == null ? "unknown" : version);
        set.clusterUuid = request.clusterUuid;
        set.table.name = request.table;
        set.table.partitionCount = request.partitions;
        for (int i = 0; i < request.partitions; i++) {
            set.partitions.add(new SetManifest.Partition(i));
        }
        Digest digest = new Digest(true);
        for (byte[] bytes : results) {
            WriteTask.Result result = deserialize(bytes);
            result.files.forEach((partition, files) -> set.partitions.get(partition).files.addAll(files));
            digest.merge(result.digest);
        }
        set.rows = digest.rows();
        set.bytes = digest.bytes();
        set.contentDigest = digest.sum();
        set.encode(); // checks the size before an existing set is replaced
        return set;
    }

    private static WriteTask.Result deserialize(byte[] bytes) throws IOException {
        try (ObjectInputStream in = new ObjectInputStream(new ByteArrayInputStream(bytes)) {
            @Override
            protected Class<?> resolveClass(ObjectStreamClass type) throws IOException, ClassNotFoundException {
                return Class.forName(type.getName(), false, SetWriter.class.getClassLoader()); // --jars has a class loader of its own
            }
        }) {
            return (WriteTask.Result) in.readObject();
        } catch (ClassNotFoundException e) {
            throw new IOException(e);
        }
    }
}
