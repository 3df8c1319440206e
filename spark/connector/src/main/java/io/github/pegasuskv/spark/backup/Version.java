package io.github.pegasuskv.spark.backup;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import org.apache.hadoop.conf.Configuration;

/**
 * The SSTables of a partition and their key ranges, from its MANIFEST file. RocksDB itself reports them only for a
 * directory that has all files, so this class reads the version edits that the engine writes.
 */
final class Version {
    private static final int COMPARATOR = 1;
    private static final int LOG_NUMBER = 2;
    private static final int NEXT_FILE_NUMBER = 3;
    private static final int LAST_SEQUENCE = 4;
    private static final int DELETED_FILE = 6;
    private static final int PREVIOUS_LOG_NUMBER = 9;
    private static final int NEW_FILE = 100;
    private static final int NEW_FILE_WITH_FIELDS = 103;
    private static final int END_OF_FIELDS = 1;
    private static final int FIELD_IS_REQUIRED = 1 << 6;
    private static final int KEY_TRAILER_BYTES = 8; // sequence number and kind

    /** The name of the MANIFEST file. */
    final String name;
    private final byte[] content;
    private final Map<Long, Table> tables = new TreeMap<>(); // by file number

    /** An SSTable. Both keys are inclusive. */
    static final class Table {
        long level;
        long number;
        long bytes;
        byte[] smallest;
        byte[] largest;

        String fileName() {
            return String.format(Locale.ROOT, "%06d.sst", number);
        }

        /** Whether it may have keys from lower to upper, both inclusive. */
        boolean overlaps(byte[] lower, byte[] upper) {
            return Arrays.compareUnsigned(smallest, upper) <= 0 && Arrays.compareUnsigned(largest, lower) >= 0;
        }
    }

    private Version(String name, byte[] content) {
        this.name = name;
        this.content = content;
    }

    /** Reads the MANIFEST file of a partition from the backup. */
    static Version read(Rows.Source source, Configuration conf) throws IOException {
        String name = new String(Directory.read(source, "CURRENT", conf), StandardCharsets.US_ASCII).trim();
        Version version = new Version(name, Directory.read(source, name, conf));
        try {
            for (byte[] edit : VersionLog.read(version.content)) {
                version.apply(ByteBuffer.wrap(edit));
            }
        } catch (IOException | BufferUnderflowException e) {
            throw new IOException("read " + name + " of " + source + ": "
                + (e instanceof IOException ? e.getMessage() : "a version edit is truncated"), e);
        }
        return version;
    }

    Collection<Table> tables() {
        return tables.values();
    }

    /** Returns a MANIFEST file for a directory that lacks these tables. */
    byte[] without(List<Table> absent) {
        if (absent.isEmpty()) {
            return content;
        }
        ByteArrayOutputStream edit = new ByteArrayOutputStream();
        for (Table table : absent) {
            writeNumber(edit, DELETED_FILE);
            writeNumber(edit, table.level);
            writeNumber(edit, table.number);
        }
        return VersionLog.append(content, edit.toByteArray());
    }

    /** An edit that moves a table to another level both deletes and adds it, so additions come last. */
    private void apply(ByteBuffer edit) throws IOException {
        List<Table> added = new ArrayList<>();
        while (edit.hasRemaining()) {
            int tag = (int) number(edit);
            switch (tag) {
                case COMPARATOR:
                    bytes(edit);
                    break;
                case LOG_NUMBER:
                case NEXT_FILE_NUMBER:
                case LAST_SEQUENCE:
                case PREVIOUS_LOG_NUMBER:
                    number(edit);
                    break;
                case DELETED_FILE:
                    number(edit); // level
                    tables.remove(number(edit));
                    break;
                case NEW_FILE:
                case NEW_FILE_WITH_FIELDS:
                    added.add(table(edit, tag == NEW_FILE_WITH_FIELDS));
                    break;
                default:
                    throw unknown(tag);
            }
        }
        added.forEach(table -> tables.put(table.number, table));
    }

    private static Table table(ByteBuffer edit, boolean withFields) throws IOException {
        Table table = new Table();
        table.level = number(edit);
        table.number = number(edit);
        table.bytes = number(edit);
        table.smallest = key(edit);
        table.largest = key(edit);
        number(edit); // smallest sequence number
        number(edit); // largest sequence number
        if (withFields) {
            for (long field = number(edit); field != END_OF_FIELDS; field = number(edit)) {
                if ((field & FIELD_IS_REQUIRED) != 0) {
                    throw unknown(field);
                }
                bytes(edit);
            }
        }
        return table;
    }

    private static IOException unknown(long tag) {
        return new IOException("unknown tag " + tag + ": use the connector of the release that wrote the backup");
    }

    private static byte[] key(ByteBuffer edit) {
        byte[] internal = bytes(edit);
        if (internal.length < KEY_TRAILER_BYTES) {
            throw new BufferUnderflowException();
        }
        return Arrays.copyOf(internal, internal.length - KEY_TRAILER_BYTES);
    }

    private static byte[] bytes(ByteBuffer edit) {
        long length = number(edit);
        if (length < 0 || length > edit.remaining()) {
            throw new BufferUnderflowException();
        }
        byte[] bytes = new byte[(int) length];
        edit.get(bytes);
        return bytes;
    }

    private static long number(ByteBuffer edit) {
        long value = 0;
        for (int shift = 0; ; shift += 7) {
            byte b = edit.get();
            value |= (long) (b & 0x7F) << shift;
            if (b >= 0) {
                return value;
            }
        }
    }

    private static void writeNumber(ByteArrayOutputStream out, long value) {
        long rest = value;
        for (; rest >= 0x80; rest >>>= 7) {
            out.write((int) rest | 0x80);
        }
        out.write((int) rest);
    }
}
