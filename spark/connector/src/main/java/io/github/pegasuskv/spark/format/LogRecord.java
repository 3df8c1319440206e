package io.github.pegasuskv.spark.format;

import java.io.IOException;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;

/**
 * A record of a partition's log, as an archive has it: docs/formats/stream.md draws its header, mutation.md the entry in it. Their
 * checksums are not compared: that of the run which the record is in was. The record stays in the buffer that it was read from.
 */
public final class LogRecord {
    private static final int MAGIC = 0x9D;
    private static final int VERSION = 1;
    private static final int HEADER_BYTES = 60;
    private static final int KIND_ENTRY = 1;
    private static final int KIND_LOAD = 4;
    private static final int KIND_SPLIT = 5; // the last one that is known

    private static final int ENTRY_MAGIC = 0x9E;
    private static final int ENTRY_VERSION = 2;
    private static final int ENTRY_HEADER_BYTES = 32;
    private static final int KIND_SWEEP = 2;

    private static final int PUT = 1;
    private static final int DELETE = 2;
    private static final int SWEEP = 5;

    public final Place place;
    private final ByteBuffer entry; // null: the record has none that changes rows
    private final ByteBuffer load; // null: it is of no bulk load

    /** What records do to rows. */
    public interface Changes {
        /** Stores a row in place of what is there. */
        void put(byte[] key, byte[] value) throws IOException;

        /** Removes a row. The timetag is that of its tombstone. */
        void delete(byte[] key, long timetag) throws IOException;

        /** Removes a row if it still has the timetag. That was decided on at a time, in microseconds since 1970. */
        void sweep(byte[] key, long timetag, long micros) throws IOException;
    }

    /** Takes the next record, with its length before it, out of a run. */
    public static LogRecord read(ByteBuffer run) throws IOException {
        try {
            int length = run.getInt();
            if (length < HEADER_BYTES || length > run.remaining()) {
                throw new IOException("a record has " + length + " bytes, and " + run.remaining() + " are left");
            }
            ByteBuffer record = run.slice().limit(length).slice();
            run.position(run.position() + length);
            return new LogRecord(record);
        } catch (BufferUnderflowException e) {
            throw new IOException("a record is truncated", e);
        }
    }

    private LogRecord(ByteBuffer record) throws IOException {
        if ((record.get(0) & 0xFF) != MAGIC || record.get(1) != VERSION) {
            throw new IOException("a record begins with " + Hex.of(new byte[] {record.get(0), record.get(1)})
                + ", this connector knows 9d01");
        }
        place = new Place(record.getInt(24) & 0xFFFFFFFFL, record.getLong(28), record.getInt(36) & 0xFFFFFFFFL);
        if (record.get(2) < KIND_ENTRY || record.get(2) > KIND_SPLIT) {
            throw new IOException("record " + place + " is of kind " + record.get(2) + ", which this connector does not know");
        }
        ByteBuffer body = record.position(HEADER_BYTES).slice();
        entry = record.get(2) == KIND_ENTRY ? body : null;
        load = record.get(2) == KIND_LOAD ? body : null;
        if (entry != null && (entry.remaining() < ENTRY_HEADER_BYTES || (entry.get(0) & 0xFF) != ENTRY_MAGIC || entry.get(1) < 1
            || entry.get(1) > ENTRY_VERSION)) {
            throw new IOException("record " + place + " holds no entry that this connector knows");
        }
    }

    /** Whether it has an entry that may change rows. */
    public boolean isEntry() {
        return entry != null;
    }

    /** Whether a bulk load has changed rows. */
    public boolean isLoad() {
        return load != null;
    }

    /** What is said of the bulk load: JSON. */
    public byte[] load() {
        return bytes(load.duplicate(), load.remaining());
    }

    /** The stamp of the entry, microseconds since 1970. */
    public long micros() {
        return entry.getLong(12);
    }

    /** Whether the entry looks at what is stored. */
    public boolean isSweep() {
        return entry.get(2) == KIND_SWEEP;
    }

    /** Applies the entry. */
    public void apply(Changes changes) throws IOException {
        ByteBuffer from = entry.duplicate().position(ENTRY_HEADER_BYTES);
        try {
            for (long batches = entry.getInt(28) & 0xFFFFFFFFL; batches > 0; batches--) {
                from.getLong(); // its stamp
                uvarint(from);
                uvarint(from);
                if (uvarint(from) != 0) {
                    throw new IOException("record " + place + " has encrypted values, which this connector does not know");
                }
                for (long mutations = uvarint(from); mutations > 0; mutations--) {
                    mutation(from, changes);
                }
            }
        } catch (BufferUnderflowException e) {
            throw new IOException("record " + place + " is truncated", e);
        }
    }

    private void mutation(ByteBuffer from, Changes changes) throws IOException {
        int op = from.get();
        long expiry = from.getInt() & 0xFFFFFFFFL;
        long timetag = from.getLong();
        long keyBytes = uvarint(from);
        long valueBytes = uvarint(from);
        if (keyBytes < 2 || keyBytes > from.remaining() || valueBytes < 0 || valueBytes > from.remaining() - keyBytes) {
            throw new IOException("record " + place + " has a key of " + keyBytes + " and a value of " + valueBytes + " bytes");
        }
        byte[] key = bytes(from, keyBytes);
        byte[] data = bytes(from, valueBytes);
        if (op == PUT) {
            changes.put(key, Values.encode(expiry, timetag, data));
        } else if (op == DELETE) {
            changes.delete(key, timetag);
        } else if (op == SWEEP) {
            changes.sweep(key, timetag, micros());
        } else {
            throw new IOException("record " + place + " has operation " + op + ", which this connector does not know");
        }
    }

    private static byte[] bytes(ByteBuffer from, long count) {
        byte[] bytes = new byte[(int) count];
        from.get(bytes);
        return bytes;
    }

    private static long uvarint(ByteBuffer from) {
        long value = 0;
        for (int shift = 0; ; shift += 7) {
            byte b = from.get();
            value |= (long) (b & 0x7F) << shift;
            if (b >= 0) {
                return value;
            }
        }
    }
}
