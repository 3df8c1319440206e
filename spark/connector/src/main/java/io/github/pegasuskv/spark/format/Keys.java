package io.github.pegasuskv.spark.format;

import java.util.Arrays;

/**
 * The codec of keys, and the hash by which rows are spread over partitions. An encoded key is the length of the hash key in two bytes, the
 * hash key, and the sort key; rows are in the order of their encoded keys as unsigned bytes.
 */
public final class Keys {
    /** The longest hash key. A length of 0xFFFF marks the replica's own records. */
    public static final int MAX_HASH_KEY_BYTES = 0xFFFE;

    // CRC-64/NVME, reflected.
    private static final long POLYNOMIAL = 0x9a6c9329ac4bc9b5L;
    private static final long[] TABLE = table();

    private Keys() {}

    private static long[] table() {
        long[] table = new long[256];
        for (int i = 0; i < table.length; i++) {
            long crc = i;
            for (int bit = 0; bit < 8; bit++) {
                crc = (crc & 1) == 1 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1;
            }
            table[i] = crc;
        }
        return table;
    }

    /** The hash of the bytes in [from, to). */
    public static long hash(byte[] data, int from, int to) {
        long crc = -1;
        for (int i = from; i < to; i++) {
            crc = TABLE[(int) (crc ^ data[i]) & 0xFF] ^ (crc >>> 8);
        }
        return ~crc;
    }

    /** The partition of a hash in a table of count partitions. */
    public static int partitionOf(long hash, int count) {
        return (int) Long.remainderUnsigned(hash, count);
    }

    /** The partition of an encoded key in a table of count partitions: by its hash key, or by its sort key where that is empty. */
    public static int partition(byte[] key, int length, int count) {
        int hashKeyEnd = 2 + hashKeyBytes(key);
        return partitionOf(hashKeyEnd > 2 ? hash(key, 2, hashKeyEnd) : hash(key, 2, length), count);
    }

    /** A new encoded key. The hash key must not be longer than {@link #MAX_HASH_KEY_BYTES}. */
    public static byte[] encode(byte[] hashKey, byte[] sortKey) {
        if (hashKey.length > MAX_HASH_KEY_BYTES) {
            throw new IllegalArgumentException("a hash key of " + hashKey.length + " bytes: at most " + MAX_HASH_KEY_BYTES
                + " are allowed");
        }
        byte[] key = new byte[2 + hashKey.length + sortKey.length];
        key[0] = (byte) (hashKey.length >> 8);
        key[1] = (byte) hashKey.length;
        System.arraycopy(hashKey, 0, key, 2, hashKey.length);
        System.arraycopy(sortKey, 0, key, 2 + hashKey.length, sortKey.length);
        return key;
    }

    /** Whether a stored key is that of a row, and not a metadata key. */
    public static boolean isRow(byte[] key) {
        return key.length >= 2 && hashKeyBytes(key) <= Math.min(MAX_HASH_KEY_BYTES, key.length - 2);
    }

    /** The length of an encoded key's hash key. */
    public static int hashKeyBytes(byte[] key) {
        return (key[0] & 0xFF) << 8 | key[1] & 0xFF;
    }

    /** The smallest string of bytes that is greater than every one with this prefix, null when there is none. */
    public static byte[] next(byte[] prefix) {
        for (int i = prefix.length - 1; i >= 0; i--) {
            if (prefix[i] != -1) {
                byte[] next = Arrays.copyOf(prefix, i + 1);
                next[i]++;
                return next;
            }
        }
        return null;
    }
}
