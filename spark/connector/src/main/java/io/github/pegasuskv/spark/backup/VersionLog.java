package io.github.pegasuskv.spark.backup;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.ArrayList;
import java.util.List;
import java.util.zip.CRC32C;

/**
 * The record framing of RocksDB's MANIFEST file. The file consists of 32 KiB blocks, and a record of one or more chunks
 * that never cross a block. A chunk is a masked CRC32C, a 16-bit length, a type and the payload, in little-endian.
 */
final class VersionLog {
    private static final int BLOCK_BYTES = 32 << 10;
    private static final int HEADER_BYTES = 7;
    private static final int FULL = 1;
    private static final int FIRST = 2;
    private static final int MIDDLE = 3;
    private static final int LAST = 4;

    private VersionLog() {}

    /** Returns the records of a file. */
    static List<byte[]> read(byte[] file) throws IOException {
        List<byte[]> records = new ArrayList<>();
        ByteBuffer in = ByteBuffer.wrap(file).order(ByteOrder.LITTLE_ENDIAN);
        ByteArrayOutputStream record = new ByteArrayOutputStream();
        boolean open = false;
        for (int at = 0; at < file.length; ) {
            int left = BLOCK_BYTES - at % BLOCK_BYTES;
            if (left < HEADER_BYTES) {
                at += left;
                continue;
            }
            require(at + HEADER_BYTES <= file.length, at);
            int length = in.getShort(at + 4) & 0xFFFF;
            int type = file[at + 6];
            int payload = at + HEADER_BYTES;
            require(HEADER_BYTES + length <= left && payload + length <= file.length, at);
            require(in.getInt(at) == checksum(type, file, payload, length), at);
            require(open ? type == MIDDLE || type == LAST : type == FULL || type == FIRST, at);
            record.write(file, payload, length);
            open = type == FIRST || type == MIDDLE;
            if (!open) {
                records.add(record.toByteArray());
                record.reset();
            }
            at = payload + length;
        }
        require(!open, file.length);
        return records;
    }

    private static void require(boolean valid, int offset) throws IOException {
        if (!valid) {
            throw new IOException("invalid or truncated record at offset " + offset);
        }
    }

    /** Returns the file with one more record, which must not be empty. */
    static byte[] append(byte[] file, byte[] record) {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.writeBytes(file);
        for (int at = 0; at < record.length; ) {
            int left = BLOCK_BYTES - out.size() % BLOCK_BYTES;
            if (left < HEADER_BYTES) {
                out.writeBytes(new byte[left]);
                continue;
            }
            boolean first = out.size() - file.length < HEADER_BYTES; // nothing but padding was added so far
            int length = Math.min(left - HEADER_BYTES, record.length - at);
            boolean last = at + length == record.length;
            int type = first ? (last ? FULL : FIRST) : (last ? LAST : MIDDLE);
            out.writeBytes(ByteBuffer.allocate(HEADER_BYTES).order(ByteOrder.LITTLE_ENDIAN)
                .putInt(checksum(type, record, at, length)).putShort((short) length).put((byte) type).array());
            out.write(record, at, length);
            at += length;
        }
        return out.toByteArray();
    }

    private static int checksum(int type, byte[] data, int offset, int length) {
        CRC32C crc = new CRC32C();
        crc.update(type);
        crc.update(data, offset, length);
        return Integer.rotateRight((int) crc.getValue(), 15) + 0xa282ead8;
    }
}
