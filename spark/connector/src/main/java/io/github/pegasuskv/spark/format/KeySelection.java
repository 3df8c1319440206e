package io.github.pegasuskv.spark.format;

import java.io.Serializable;
import java.util.Arrays;
import java.util.BitSet;
import java.util.Comparator;
import java.util.List;
import java.util.TreeSet;

/**
 * Which rows are asked for, by their keys: hash keys out of a list or a range, and a range of sort keys. Since shorter hash keys come
 * first, a range of hash keys is one stretch of rows for each length; {@link #next} leads from one to the other. Immutable.
 */
public final class KeySelection implements Serializable {
    private static final long serialVersionUID = 1;

    /** Encoded keys compare as unsigned bytes, and so do hash keys of one length. */
    private static final Comparator<byte[]> BY_LENGTH = Comparator.<byte[]>comparingInt(k -> k.length)
        .thenComparing(Arrays::compareUnsigned);

    /** Every row. */
    public static final KeySelection ALL = new KeySelection(null, Range.ALL, Range.ALL, Range.ALL);

    private final byte[][] hashKeys; // in the order of rows; null = any
    private final Range hash;
    private final Range sort;
    private final Range encoded; // of whole keys; its lower bound is empty or the key of a row

    private KeySelection(byte[][] hashKeys, Range hash, Range sort, Range encoded) {
        this.hashKeys = hashKeys;
        this.hash = hash;
        this.sort = sort;
        this.encoded = encoded;
    }

    /** Those whose hash key is also one of these. */
    public KeySelection withHashKeys(List<byte[]> keys) {
        TreeSet<byte[]> set = new TreeSet<>(BY_LENGTH);
        set.addAll(keys);
        if (hashKeys != null) {
            set.removeIf(k -> Arrays.binarySearch(hashKeys, k, BY_LENGTH) < 0);
        }
        return new KeySelection(set.toArray(new byte[0][]), hash, sort, encoded);
    }

    /** Those whose hash key is also in this range. */
    public KeySelection withHashRange(Range range) {
        return new KeySelection(hashKeys, hash.and(range), sort, encoded);
    }

    /** Those whose sort key is also in this range. */
    public KeySelection withSortRange(Range range) {
        return new KeySelection(hashKeys, hash, sort.and(range), encoded);
    }

    /** Those whose encoded key is also in this range, whose lower bound must be empty or the key of a row. */
    public KeySelection within(Range range) {
        return new KeySelection(hashKeys, hash, sort, encoded.and(range));
    }

    /** Whether every row is selected. */
    public boolean isAll() {
        return isContiguous() && encoded.isAll();
    }

    /** Whether the selected rows follow each other without gaps. */
    public boolean isContiguous() {
        return hashKeys == null && hash.isAll() && sort.isAll();
    }

    /** Whether a stored key from smallest to largest, both inclusive, may be that of a selected row. */
    public boolean overlaps(byte[] smallest, byte[] largest) {
        if (!Keys.isRow(smallest)) { // metadata keys follow all rows; a reader reports any other key as damage
            return smallest.length < 2 || Keys.hashKeyBytes(smallest) <= Keys.MAX_HASH_KEY_BYTES;
        }
        byte[] first = next(smallest, smallest.length);
        return first != null && Arrays.compareUnsigned(first, largest) <= 0;
    }

    /** The partitions, of count, that may have selected rows. */
    public BitSet partitions(int count) {
        BitSet set = new BitSet(count);
        if (hashKeys == null || hashKeys.length > 0 && hashKeys[0].length == 0) { // rows without a hash key are spread by their sort key
            set.set(0, count);
            return set;
        }
        for (byte[] key : hashKeys) {
            set.set(Keys.partitionOf(Keys.hash(key, 0, key.length), count));
        }
        return set;
    }

    /** Whether the encoded key of that length is selected. */
    public boolean matches(byte[] key, int length) {
        int end = 2 + Keys.hashKeyBytes(key);
        return encoded.contains(key, 0, length) && sort.contains(key, end, length) && hash.contains(key, 2, end)
            && (hashKeys == null || listed(Arrays.copyOfRange(key, 2, end)));
    }

    private boolean listed(byte[] hashKey) {
        return Arrays.binarySearch(hashKeys, hashKey, BY_LENGTH) >= 0;
    }

    /** An encoded key at or after this one such that none before it is selected; null when none is left. */
    public byte[] next(byte[] key, int length) {
        boolean before = Arrays.compareUnsigned(key, 0, length, encoded.lower, 0, encoded.lower.length) < 0;
        byte[] next = before ? nextByParts(encoded.lower, encoded.lower.length) : nextByParts(key, length);
        return next == null || encoded.below(next, 0, next.length) ? null : next;
    }

    private byte[] nextByParts(byte[] key, int length) {
        int end = 2 + Keys.hashKeyBytes(key);
        byte[] hashKey = Arrays.copyOfRange(key, 2, end);
        if (sort.below(key, end, length)) { // all that follow with this hash key are too high as well
            hashKey = successor(hashKey);
        }
        byte[] ceiling = hashKey == null ? null : ceiling(hashKey);
        if (ceiling == null) {
            return null;
        }
        byte[] sortKey = sort.lower;
        if (Arrays.equals(ceiling, 0, ceiling.length, key, 2, end)
            && Arrays.compareUnsigned(sortKey, 0, sortKey.length, key, end, length) < 0) {
            sortKey = Arrays.copyOfRange(key, end, length);
        }
        return Keys.encode(ceiling, sortKey);
    }

    /** The first hash key after this one, in the order of rows. */
    private static byte[] successor(byte[] hashKey) {
        byte[] next = Keys.next(hashKey);
        if (next != null) {
            return Arrays.copyOf(next, hashKey.length);
        }
        return hashKey.length == Keys.MAX_HASH_KEY_BYTES ? null : new byte[hashKey.length + 1];
    }

    /** The first selected hash key at or after this one, in the order of rows. */
    private byte[] ceiling(byte[] hashKey) {
        if (hashKeys == null) {
            return hash.ceiling(hashKey);
        }
        int at = Arrays.binarySearch(hashKeys, hashKey, BY_LENGTH);
        for (int i = at < 0 ? -at - 1 : at; i < hashKeys.length; i++) {
            if (hash.contains(hashKeys[i], 0, hashKeys[i].length)) {
                return hashKeys[i];
            }
        }
        return null;
    }

    @Override
    public String toString() {
        return isAll() ? "all" : "hash keys " + (hashKeys == null ? "" : hashKeys.length + " ") + "in " + hash + ", sort keys in " + sort;
    }

    /** Strings of bytes from lower, up to and without upper; null is no upper bound. */
    public static final class Range implements Serializable {
        private static final long serialVersionUID = 1;

        /** Every string. */
        public static final Range ALL = new Range(new byte[0], null);

        private final byte[] lower;
        private final byte[] upper;

        /** The strings from lower up to and without upper. */
        public Range(byte[] lower, byte[] upper) {
            this.lower = lower;
            this.upper = upper;
        }

        /** This string alone. */
        public static Range only(byte[] value) {
            return new Range(value, after(value));
        }

        /** The strings that begin with it. */
        public static Range prefix(byte[] prefix) {
            return new Range(prefix, Keys.next(prefix));
        }

        /** The first string after this one. */
        public static byte[] after(byte[] value) {
            return Arrays.copyOf(value, value.length + 1);
        }

        Range and(Range other) {
            byte[] low = Arrays.compareUnsigned(lower, other.lower) >= 0 ? lower : other.lower;
            if (upper == null || other.upper == null) {
                return new Range(low, upper == null ? other.upper : upper);
            }
            return new Range(low, Arrays.compareUnsigned(upper, other.upper) <= 0 ? upper : other.upper);
        }

        boolean isAll() {
            return lower.length == 0 && upper == null;
        }

        boolean contains(byte[] data, int from, int to) {
            return (lower.length == 0 || Arrays.compareUnsigned(lower, 0, lower.length, data, from, to) <= 0) && !below(data, from, to);
        }

        /** Whether the range ends at or before these bytes. */
        boolean below(byte[] data, int from, int to) {
            return upper != null && Arrays.compareUnsigned(data, from, to, upper, 0, upper.length) >= 0;
        }

        /** The first member at or after a string, shorter ones first. */
        byte[] ceiling(byte[] start) {
            byte[] at = start;
            // Beyond the bounds' own lengths, either each length has members or none has.
            int last = Math.max(start.length, Math.max(lower.length, upper == null ? 0 : upper.length)) + 1;
            for (int length = start.length; length <= Math.min(last, Keys.MAX_HASH_KEY_BYTES); length++) {
                byte[] first = lowest(length);
                if (first != null) {
                    at = Arrays.compareUnsigned(first, at) > 0 || at.length != length ? first : at;
                    if (!below(at, 0, at.length)) {
                        return at;
                    }
                }
            }
            return null;
        }

        /** The first string of that length that is not before the range, null when there is none. */
        private byte[] lowest(int length) {
            if (lower.length <= length) {
                return Arrays.copyOf(lower, length);
            }
            byte[] next = Keys.next(Arrays.copyOf(lower, length)); // a prefix of lower is before it
            return next == null ? null : Arrays.copyOf(next, length);
        }

        @Override
        public String toString() {
            return "[" + Hex.of(lower) + ", " + (upper == null ? "" : Hex.of(upper)) + ")";
        }
    }
}
