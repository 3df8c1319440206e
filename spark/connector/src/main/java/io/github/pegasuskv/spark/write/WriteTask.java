package io.github.pegasuskv.spark.write;

import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.Hex;
import io.github.pegasuskv.spark.format.Keys;
import io.github.pegasuskv.spark.format.Values;
import io.github.pegasuskv.spark.read.Task;
import io.github.pegasuskv.spark.write.WriteRequest.OnDuplicate;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.spark.TaskContext;
import org.apache.spark.api.java.function.MapPartitionsFunction;
import org.apache.spark.sql.Row;
import org.apache.spark.util.SerializableConfiguration;

/**
 * Writes the rows of one of Spark's partitions, which are sorted by their encoded keys. They are usually of one partition of the table, and
 * may be of several. Each attempt writes files of its own; the driver uses those that this returns, from the attempt that counted.
 */
final class WriteTask implements MapPartitionsFunction<Row, byte[]> {
    private static final long serialVersionUID = 1;
    /** Clients read an expiry as a signed number. */
    static final long MAX_EXPIRY = Integer.MAX_VALUE;

    private final SerializableConfiguration conf;
    private final String folder;
    private final int partitions;
    private final OnDuplicate onDuplicate;

    WriteTask(Configuration conf, String folder, int partitions, OnDuplicate onDuplicate) {
        this.conf = new SerializableConfiguration(conf);
        this.folder = folder;
        this.partitions = partitions;
        this.onDuplicate = onDuplicate;
    }

    /** What an attempt has written, by partition. */
    static final class Result implements Serializable {
        private static final long serialVersionUID = 1;

        final Map<Integer, List<SetManifest.File>> files = new TreeMap<>();
        final Digest digest = new Digest(true);
    }

    /** Rows are (key, expiry, value), in this order. */
    @Override
    public Iterator<byte[]> call(Iterator<Row> rows) throws IOException {
        if (!rows.hasNext()) {
            return Collections.emptyIterator();
        }
        Map<Integer, TableWriter> writers = new TreeMap<>();
        try {
            Result result = new Result();
            Row pending = rows.next();
            while (rows.hasNext()) {
                Row row = rows.next();
                if (!Arrays.equals((byte[]) row.get(0), (byte[]) pending.get(0))) {
                    write(writers, result, pending);
                    pending = row;
                } else {
                    pending = choose(pending, row);
                }
            }
            write(writers, result, pending);
            for (Map.Entry<Integer, TableWriter> w : writers.entrySet()) {
                result.files.put(w.getKey(), w.getValue().finish());
            }
            return List.of(serialize(result)).iterator();
        } finally {
            for (TableWriter w : writers.values()) {
                w.close();
            }
        }
    }

    /** Of two rows with the same key. */
    private Row choose(Row first, Row second) {
        if (onDuplicate == OnDuplicate.FAIL) {
            throw new IllegalArgumentException("two rows have the same key, " + describe((byte[]) first.get(0))
                + ": remove one, or set option onDuplicate to first or last, and orderBy to a column that orders them");
        }
        return onDuplicate == OnDuplicate.FIRST ? first : second;
    }

    private void write(Map<Integer, TableWriter> writers, Result result, Row row) throws IOException {
        byte[] key = (byte[]) row.get(0);
        long expiry = row.getLong(1);
        byte[] data = (byte[]) row.get(2);
        if (data == null) {
            throw new IllegalArgumentException("the value of the row with " + describe(key)
                + " is null: a bulk-load dataset cannot contain deletes; leave such rows out");
        }
        if (expiry > MAX_EXPIRY) {
            throw new IllegalArgumentException("the row with " + describe(key)
                + " expires after 2084-01-19, which cannot be stored: null means never");
        }
        int partition = Keys.partition(key, key.length, partitions);
        TableWriter writer = writers.get(partition);
        if (writer == null) {
            writer = open(partition);
            writers.put(partition, writer);
        }
        writer.put(key, Values.encode(expiry, 0, data));
        result.digest.add(key, key.length, expiry, 0, data, 0, data.length);
    }

    private TableWriter open(int partition) throws IOException {
        org.apache.hadoop.fs.Path remote = new org.apache.hadoop.fs.Path(folder);
        String prefix = String.format("%05d-%d", partition, TaskContext.get().taskAttemptId());
        Path local = Files.createTempFile(Task.localFolder(), "pegasus-" + prefix + "-", ".sst");
        return new TableWriter(FileSystem.get(remote.toUri(), conf.value()), remote, prefix, local, new ManifestBudget(partitions));
    }

    private static String describe(byte[] key) {
        int end = 2 + Keys.hashKeyBytes(key);
        return "hash key X'" + Hex.of(Arrays.copyOfRange(key, 2, end)) + "' and sort key X'"
            + Hex.of(Arrays.copyOfRange(key, end, key.length)) + "'";
    }

    private static byte[] serialize(Result result) throws IOException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        try (ObjectOutputStream out = new ObjectOutputStream(bytes)) {
            out.writeObject(result);
        }
        return bytes.toByteArray();
    }
}
