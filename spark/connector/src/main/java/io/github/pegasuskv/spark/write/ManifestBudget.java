package io.github.pegasuskv.spark.write;

/**
 * One partition's share of set.json. The size of a set is not known in advance, so tables get larger as the share fills. A partition may
 * exceed its share, since others may need less.
 */
final class ManifestBudget {
    private static final long FIRST_TABLE_BYTES = 64L << 20;
    private static final long LARGEST_TABLE_BYTES = 4L << 30;
    private static final int DOUBLINGS = 8;
    /** The entry of a file, without its keys. */
    private static final int ENTRY_BYTES = 256;

    private final long share;
    private long used;

    ManifestBudget(int partitions) {
        share = SetManifest.MAX_BYTES / partitions;
    }

    /** The uncompressed size at which a table is closed now. */
    long tableBytes() {
        return Math.min(FIRST_TABLE_BYTES << Math.min(DOUBLINGS * used / share, DOUBLINGS), LARGEST_TABLE_BYTES);
    }

    /** Accounts for the entry of a file. */
    void charge(SetManifest.File file) {
        used += ENTRY_BYTES + file.firstKey.length() + file.lastKey.length();
        SetManifest.checkSize(used);
    }
}
