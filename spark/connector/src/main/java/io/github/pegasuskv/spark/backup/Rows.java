package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.Keys;
import io.github.pegasuskv.spark.format.Values;
import java.io.Closeable;
import java.io.IOException;
import java.io.Serializable;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.rocksdb.AbstractNativeReference;
import org.rocksdb.ColumnFamilyDescriptor;
import org.rocksdb.ColumnFamilyHandle;
import org.rocksdb.ColumnFamilyOptions;
import org.rocksdb.DBOptions;
import org.rocksdb.ReadOptions;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.RocksIterator;

/**
 * The rows of one partition of a backup in the order of their keys, one at a time. The row's accessors are valid after {@link #next} has
 * returned true, until the next call. Not safe for concurrent use.
 */
public final class Rows implements Closeable {
    private static final int READAHEAD_BYTES = 2 << 20;
    /** After so many rows that were not asked for, the reader seeks to the next one that may be; a seek costs as much as some steps. */
    private static final int STEPS_BEFORE_SEEK = 8;

    private final String name;
    private final KeySelection selection;
    private final Visibility visibility;
    private final Directory directory;
    private final List<AbstractNativeReference> resources = new ArrayList<>(); // closed in reverse order
    private RocksIterator iterator;
    private Owner owner; // null: all stored rows belong to the partition

    private boolean started;
    private boolean ended;
    private byte[] key = new byte[256];
    private int keyLength;
    private long expiry;
    private long timetag;
    private ByteBuffer keyBuffer = ByteBuffer.allocateDirect(256);
    private ByteBuffer valueBuffer;
    private int valueLength;

    /** Which rows are seen. */
    public static final class Visibility implements Serializable {
        private static final long serialVersionUID = 1;

        public final long atSeconds; // since 2016
        public final boolean expired; // rows that have expired then, too
        public final boolean tombstones;

        /** Rows as they are at that time. */
        public Visibility(long atSeconds, boolean expired, boolean tombstones) {
            this.atSeconds = atSeconds;
            this.expired = expired;
            this.tombstones = tombstones;
        }

        boolean shows(long expiry, long timetag) {
            return (expired || !Values.expired(expiry, atSeconds)) && (tombstones || !Values.deleted(timetag));
        }

        /** Whether only live rows are seen. */
        public boolean isLive() {
            return !expired && !tombstones;
        }
    }

    /** Where a partition is, for tasks: the folder of the backups, and the names for messages. */
    public static final class Source implements Serializable {
        private static final long serialVersionUID = 1;

        public final String root;
        public final String backup;
        public final String table;
        public final Manifest.Partition partition;
        final Key key; // of the files in the manifest, null: not encrypted
        final String associated; // with those files
        final KeyRing keys; // of objects
        final LogArchive.Chain log; // what was written after the backup

        Source(String root, Manifest backup, String table, Manifest.Partition partition, Key key, KeyRing keys, LogArchive.Chain log) {
            this.root = root;
            this.backup = backup.id;
            this.associated = backup.associated();
            this.table = table;
            this.partition = partition;
            this.key = key;
            this.keys = keys;
            this.log = log;
        }

        /** Whether the manifest knows number and digest of the rows that are live at that time, in seconds since 2016. */
        public boolean isKnownAt(long seconds) {
            return log.isEmpty() && partition.digest.holdsAt(seconds);
        }

        @Override
        public String toString() {
            return "partition " + partition.index + " of table " + table + " in backup " + backup + " at " + root;
        }
    }

    /**
     * Fetches the files that the selection needs into a folder below parent, and opens them. Without withData,
     * {@link #data} must not be called.
     */
    public static Rows open(Source source, Configuration conf, Path parent, KeySelection selection, Visibility visibility, boolean withData)
            throws IOException {
        Directory directory = Directory.fetch(source, table -> selection.overlaps(table.smallest, table.largest)
            || source.partition.foreignRows && Owner.needs(table) || Replay.needs(source, table), conf, parent);
        Rows rows = new Rows(source.toString(), directory, selection, visibility, withData);
        boolean opened = false;
        try {
            RocksDB db = rows.openDatabase(source.log.isEmpty());
            if (source.partition.foreignRows) {
                rows.owner = Owner.of(source, db);
            }
            if (!source.log.isEmpty()) {
                Replay.run(source, conf, db, selection, parent);
            }
            rows.iterate(db);
            opened = true;
            return rows;
        } catch (RocksDBException e) {
            throw new IOException("open " + source + ": " + e.getMessage(), e);
        } finally {
            if (!opened) {
                rows.close();
            }
        }
    }

    private Rows(String name, Directory directory, KeySelection selection, Visibility visibility, boolean withData) {
        this.name = name;
        this.directory = directory;
        this.selection = selection;
        this.visibility = visibility;
        this.valueBuffer = ByteBuffer.allocateDirect(withData ? 4096 : Values.HEADER_BYTES);
    }

    private RocksDB openDatabase(boolean readOnly) throws RocksDBException {
        RocksDB.loadLibrary();
        DBOptions options = keep(new DBOptions().setMaxOpenFiles(-1));
        ColumnFamilyOptions family = keep(new ColumnFamilyOptions().setDisableAutoCompactions(true)); // the rows are read once
        String folder = directory.path().toString();
        List<ColumnFamilyDescriptor> families = List.of(new ColumnFamilyDescriptor(RocksDB.DEFAULT_COLUMN_FAMILY, family));
        List<ColumnFamilyHandle> handles = new ArrayList<>();
        RocksDB db = keep(readOnly ? RocksDB.openReadOnly(options, folder, families, handles)
            : RocksDB.open(options, folder, families, handles));
        handles.forEach(this::keep);
        return db;
    }

    private void iterate(RocksDB db) {
        ReadOptions options = keep(new ReadOptions().setFillCache(false).setReadaheadSize(selection.isContiguous() ? READAHEAD_BYTES : 0));
        iterator = keep(db.newIterator(options));
    }

    private <T extends AbstractNativeReference> T keep(T resource) {
        resources.add(resource);
        return resource;
    }

    /** Goes to the next row that was asked for; false when there is none. */
    public boolean next() throws IOException {
        ended = ended || !advance();
        return !ended;
    }

    private boolean advance() throws IOException {
        if (started) {
            iterator.next();
        } else {
            started = true;
            if (!seek(new byte[2], 2)) {
                return false;
            }
        }
        for (int skipped = 0; readKey(); ) {
            if (owner != null && !owner.keeps(key, keyLength)) {
                iterator.next();
            } else if (selection.isAll() || selection.matches(key, keyLength)) {
                readValue();
                if (visibility.shows(expiry, timetag)) {
                    return true;
                }
                iterator.next();
            } else if (++skipped < STEPS_BEFORE_SEEK) {
                iterator.next();
            } else if (seek(key, keyLength)) {
                skipped = 0;
            } else {
                return false;
            }
        }
        return false;
    }

    /** Goes to the first row at or after a key that may be selected; false when there can be none. */
    private boolean seek(byte[] from, int length) {
        byte[] target = selection.isAll() ? Arrays.copyOf(from, length) : selection.next(from, length);
        if (target != null) {
            iterator.seek(target);
        }
        return target != null;
    }

    /** Reads the key; false at the end of the rows, which is where the replica's own records begin. */
    private boolean readKey() throws IOException {
        if (!iterator.isValid()) {
            try {
                iterator.status();
                return false;
            } catch (RocksDBException e) {
                throw new IOException("read " + name + ": " + e.getMessage(), e);
            }
        }
        keyBuffer.clear();
        keyLength = iterator.key(keyBuffer);
        if (keyLength > keyBuffer.capacity()) {
            keyBuffer = ByteBuffer.allocateDirect(2 * keyLength);
            iterator.key(keyBuffer);
        }
        if (keyLength > key.length) {
            key = new byte[keyBuffer.capacity()];
        }
        keyBuffer.get(key, 0, keyLength);
        if (keyLength >= 2 && key[0] == -1 && key[1] == -1) {
            return false;
        }
        if (keyLength < 2 || keyLength < 2 + Keys.hashKeyBytes(key)) {
            throw new IOException("read " + name + ": a key of " + keyLength + " bytes is not that of a row");
        }
        return true;
    }

    private void readValue() throws IOException {
        valueBuffer.clear();
        valueLength = iterator.value(valueBuffer);
        if (valueLength < Values.HEADER_BYTES) {
            throw new IOException("read " + name + ": a value of " + valueLength + " bytes, shorter than its header");
        }
        if (valueLength > valueBuffer.capacity() && valueBuffer.capacity() > Values.HEADER_BYTES) {
            valueBuffer = ByteBuffer.allocateDirect(valueLength + valueLength / 2);
            iterator.value(valueBuffer);
        }
        expiry = valueBuffer.getInt(0) & 0xFFFFFFFFL;
        timetag = valueBuffer.getLong(4);
    }

    /** The encoded key, in the first {@link #keyLength} bytes. It is this object's and changes with the next row. */
    public byte[] key() {
        return key;
    }

    /** How long the encoded key is. */
    public int keyLength() {
        return keyLength;
    }

    /** A new copy of the hash key. */
    public byte[] hashKey() {
        return Arrays.copyOfRange(key, 2, 2 + Keys.hashKeyBytes(key));
    }

    /** A new copy of the sort key. */
    public byte[] sortKey() {
        return Arrays.copyOfRange(key, 2 + Keys.hashKeyBytes(key), keyLength);
    }

    /** When it expires, in seconds since 2016; 0 = never. */
    public long expiry() {
        return expiry;
    }

    /** When and where it was written, and whether it is a tombstone. */
    public long timetag() {
        return timetag;
    }

    /** A new copy of the user data. */
    public byte[] data() {
        byte[] data = new byte[valueLength - Values.HEADER_BYTES];
        valueBuffer.position(Values.HEADER_BYTES);
        valueBuffer.get(data);
        return data;
    }

    @Override
    public void close() throws IOException {
        try (directory) {
            while (!resources.isEmpty()) {
                resources.remove(resources.size() - 1).close(); // objects of RocksDB, whose close does not fail
            }
        }
    }
}
