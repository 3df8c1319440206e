package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.Keys;
import io.github.pegasuskv.spark.format.LogRecord;
import io.github.pegasuskv.spark.format.Place;
import io.github.pegasuskv.spark.format.Values;
import java.io.ByteArrayInputStream;
import java.io.Closeable;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataInputStream;
import org.apache.hadoop.fs.Path;
import org.rocksdb.Options;
import org.rocksdb.ReadOptions;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.RocksIterator;
import org.rocksdb.SstFileReader;
import org.rocksdb.SstFileReaderIterator;
import org.rocksdb.WriteBatch;
import org.rocksdb.WriteOptions;

/** Brings the copy of a partition to a later moment: it does what a replica did when it applied its log. */
final class Replay implements LogRecord.Changes, Closeable {
    private static final int RUNS_AT_ONCE = 4;
    private static final int BATCH_BYTES = 1 << 20;
    private static final byte[] NOTHING = new byte[0];

    /** Begins the replica's own records of rows that were written since a load had started, which is under way; the row's key follows. */
    private static final byte[] TOUCHED = "\u00ff\u00fftouched/".getBytes(StandardCharsets.ISO_8859_1);

    private final Rows.Source source;
    private final Configuration conf;
    private final java.nio.file.Path parent; // for files
    private final RocksDB db;
    private final KeySelection selection;
    private final boolean tombstones; // are kept, for a bulk load that follows
    private final WriteOptions options = new WriteOptions().setDisableWAL(true); // the copy is removed after it was read
    private final WriteBatch batch = new WriteBatch();
    private final Map<Integer, Place> last = new HashMap<>(); // by partition: of the newest record that was seen

    private Replay(Rows.Source source, Configuration conf, RocksDB db, KeySelection selection, java.nio.file.Path parent) {
        this.source = source;
        this.conf = conf;
        this.db = db;
        this.selection = selection;
        this.parent = parent;
        tombstones = source.log.hasLoads();
    }

    /** Applies the source's log to its partition, which is open in db. What is not selected may be left as it was. Files go below parent. */
    static void run(Rows.Source source, Configuration conf, RocksDB db, KeySelection selection, java.nio.file.Path parent)
            throws IOException {
        try (Replay replay = new Replay(source, conf, db, selection, parent)) {
            LogArchive.Chain log = source.log;
            if (replay.tombstones) {
                replay.keepTouched();
            }
            for (int left = LogArchive.LOOKS - 1; ; left--) {
                try {
                    replay.apply(log);
                    return;
                } catch (FileNotFoundException e) { // segments were merged since the driver has looked
                    if (left == 0) {
                        throw e;
                    }
                    log = LogArchive.again(new Path(source.root), conf, source.partition, log);
                }
            }
        }
    }

    /** Whether {@link #run} needs the metadata keys of this SSTable. */
    static boolean needs(Rows.Source source, Version.Table table) {
        return table.overlaps(TOUCHED, Keys.next(TOUCHED)) && source.log.hasLoads();
    }

    /** What was removed since a load had started that was under way at the cut of the backup. The load must not bring it back. */
    private void keepTouched() throws IOException {
        try (RocksIterator own = db.newIterator()) {
            for (own.seek(TOUCHED); own.isValid() && startsWith(own.key(), TOUCHED); own.next()) {
                byte[] key = Arrays.copyOfRange(own.key(), TOUCHED.length, own.key().length);
                long timetag = Values.timetag(own.value());
                change(key, () -> {
                    if (db.get(key) == null) {
                        batch.put(key, Values.encode(0, timetag | 1, NOTHING));
                    }
                });
            }
            own.status();
        } catch (RocksDBException e) {
            throw new IOException("read " + source + ": " + e.getMessage(), e);
        }
        commit();
    }

    private static boolean startsWith(byte[] data, byte[] prefix) {
        return data.length >= prefix.length && Arrays.equals(data, 0, prefix.length, prefix, 0, prefix.length);
    }

    /** After a split, parent and child change different keys: so one log can follow the other. */
    private void apply(LogArchive.Chain chain) throws IOException {
        for (LogArchive.Log log : chain.logs) {
            Place from = last.computeIfAbsent(log.partition, partition -> log.start);
            List<LogArchive.Run> rest = log.runs.stream().filter(run -> run.last.compareTo(from) > 0).collect(Collectors.toList());
            try (ReadAhead<LogArchive.Run, ByteBuffer> runs = new ReadAhead<>(rest, RUNS_AT_ONCE, run -> records(run, chain.keys, conf))) {
                for (LogArchive.Run run : rest) {
                    apply(runs.next(), run.last, chain, log);
                }
            }
            commit();
        }
    }

    /** The records of a run, compared with their checksum. */
    private static ByteBuffer records(LogArchive.Run run, KeyRing keys, Configuration conf) throws IOException {
        Path path = new Path(run.segment);
        byte[] data = new byte[Math.toIntExact(run.bytes)];
        try (FSDataInputStream in = path.getFileSystem(conf).open(path)) {
            in.readFully(run.offset, data);
        }
        if (LogArchive.crc32c(data) != run.crc32c) {
            throw new IOException(path + ": a segment of the log archive is damaged: what it has of partition " + run.partition
                + " was changed");
        }
        Key key = keys.get(run.keyId, run.segment);
        return ByteBuffer.wrap(key == null ? data
            : key.open(new ByteArrayInputStream(data), run.associated, run.segment).readAllBytes());
    }

    /** Applies the records behind the last one that are of the moment. Those after end are of another history. */
    private void apply(ByteBuffer run, Place end, LogArchive.Chain chain, LogArchive.Log log) throws IOException {
        while (run.hasRemaining()) {
            LogRecord record = LogRecord.read(run);
            if (record.place.compareTo(last.get(log.partition)) <= 0 || record.place.compareTo(end) > 0) {
                continue; // it is in two runs, or in the backup
            }
            last.put(log.partition, record.place);
            if (record.isLoad()) {
                BulkLoad load = BulkLoad.of(record);
                if (chain.holds(log, load.place, load.atMicros)) {
                    take(load, chain.table, log.partition);
                }
            } else if (record.isEntry() && chain.holds(log, record.place, record.micros())) {
                if (record.isSweep() || batch.getDataSize() >= BATCH_BYTES) {
                    commit();
                }
                record.apply(this);
            }
        }
    }

    /** Takes a bulk load in as a replica does: of each row the later one stays. */
    private void take(BulkLoad load, int table, int partition) throws IOException {
        if (load.files.isEmpty()) {
            return;
        }
        commit();
        List<Manifest.File> files = load.stored(source.root, table, partition, conf);
        for (Manifest.File f : files) { // one at a time, since a load may be as large as the partition
            try (Directory fetched = Directory.fetch(source, List.of(f), conf, parent)) {
                take(fetched.path().resolve(f.name).toString(), load.timetag);
            }
        }
        commit();
    }

    private void take(String file, long timetag) throws IOException {
        try (Options plain = new Options(); ReadOptions reading = new ReadOptions().setFillCache(false);
                SstFileReader reader = new SstFileReader(plain)) {
            reader.open(file);
            try (SstFileReaderIterator rows = reader.newIterator(reading)) {
                for (rows.seekToFirst(); rows.isValid(); rows.next()) {
                    byte[] key = rows.key();
                    change(key, () -> {
                        byte[] stored = db.get(key);
                        if (stored == null || Values.timetag(stored) <= timetag) {
                            batch.put(key, rows.value());
                        }
                    });
                    if (batch.getDataSize() >= BATCH_BYTES) {
                        commit();
                    }
                }
                rows.status();
            }
        } catch (RocksDBException e) {
            throw new IOException("read a file of a bulk load: " + e.getMessage(), e);
        }
    }

    @Override
    public void put(byte[] key, byte[] value) throws IOException {
        change(key, () -> batch.put(key, value));
    }

    @Override
    public void delete(byte[] key, long timetag) throws IOException {
        change(key, () -> remove(key, timetag));
    }

    private void remove(byte[] key, long timetag) throws RocksDBException {
        if (tombstones) {
            batch.put(key, Values.encode(0, timetag | 1, NOTHING));
        } else {
            batch.delete(key);
        }
    }

    /** The batch is empty before an entry that sweeps, and a key is there once in an entry. */
    @Override
    public void sweep(byte[] key, long timetag, long micros) throws IOException {
        change(key, () -> {
            byte[] stored = db.get(key);
            if (stored == null || Values.timetag(stored) != timetag) {
                return;
            }
            // A row that clients still saw should not have been there: a load that is under way brings its own.
            boolean gone = Values.deleted(timetag) || Values.expired(Values.expiry(stored), Values.seconds(Values.instant(micros)));
            remove(key, gone ? timetag : 0);
        });
    }

    private void commit() throws IOException {
        change(null, () -> {
            db.write(options, batch);
            batch.clear();
        });
    }

    private interface Change {
        void run() throws RocksDBException;
    }

    private void change(byte[] key, Change change) throws IOException {
        if (key != null && !selection.matches(key, key.length)) {
            return;
        }
        try {
            change.run();
        } catch (RocksDBException e) {
            throw new IOException("replay the log: " + e.getMessage(), e);
        }
    }

    @Override
    public void close() {
        batch.close();
        options.close();
    }
}
