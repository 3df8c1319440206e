package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Values;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;

/** A table as it was at one moment: at the cut of a backup, or later, by the log archive beside it. */
public final class Snapshot {
    /** How many backups are tried as the start of a history. Each try reads the indexes of the log after it. */
    private static final int MAX_BASES = 16;

    public final String root;
    public final Manifest manifest;
    public final Manifest.Table table;
    private final State state;
    private KeyRing keys; // null: not opened
    private Key key; // null: not encrypted, or not opened
    private LogArchive.History log; // null: the backup is all

    private Snapshot(String root, Manifest manifest, Manifest.Table table, State state) {
        this.root = root;
        this.manifest = manifest;
        this.table = table;
        this.state = state;
    }

    /**
     * Finds the backup that a state starts from: for a time, the newest one before it. The table may be left out where
     * the backup has only one. Its rows can be read after {@link #open}.
     */
    public static Snapshot find(String url, Configuration conf, String table, State state) throws IOException {
        String root = StorageUrls.forHadoop(url, conf);
        Backups backups = new Backups(root, conf);
        Manifest m = state.backup != null ? backups.get(backups.complete(state.backup), table)
            : backups.newest(table, state.time);
        if (table == null && m.tables.size() > 1) {
            throw new IllegalArgumentException("option table is missing, and backup " + m.id + " at " + root + " has several: "
                + m.tableNames());
        }
        return new Snapshot(root, m, table == null ? m.tables.get(0) : m.table(table), state);
    }

    /**
     * Makes the rows readable: finds the key of an encrypted backup in the files ({@link KeyRing}), and the log. A table as of a time is that
     * of the newest cut up to it. If exact, it is of the very time, by the clock of each partition's leader.
     */
    public Snapshot open(String keyFiles, boolean exact, Configuration conf) throws IOException {
        return open(keyFiles, exact, null, conf);
    }

    /**
     * Like {@link #open(String, boolean, Configuration)}. Where the log archive has several histories, history names the one
     * to follow; null means the only one that covers the time. The result may start from an older backup than this one.
     */
    public Snapshot open(String keyFiles, boolean exact, Long history, Configuration conf) throws IOException {
        KeyRing ring = new KeyRing(keyFiles, conf);
        Backups backups = new Backups(root, conf);
        if (state == State.LATEST && backups.wasReplaced(manifest, table)) {
            throw new IOException(table.name + " as of latest: another table has taken that name since backup " + manifest.id + " at "
                + root + ", and has no backup yet: take one, or set option asOf to a time to read the replaced table");
        }
        IOException first = null;
        Snapshot base = this;
        for (int tried = 0; base != null && tried < MAX_BASES; tried++, base = base.older(backups)) {
            try {
                base.readKeys(ring);
                base.findLog(exact, history, conf);
                return base;
            } catch (IOException e) {
                boolean otherHistory = e.getCause() instanceof BranchChoice.OtherHistoryException;
                if (!otherHistory && first == null) {
                    throw e;
                } else if (!otherHistory) {
                    throw new IOException(first.getMessage() + "; from an older backup: " + e.getMessage(), e);
                }
                first = first == null ? e : first;
            }
        }
        throw first;
    }

    /** The same state from the backup of the table before this one, null if there is none. */
    private Snapshot older(Backups backups) throws IOException {
        Manifest m = backups.before(manifest, table);
        return m == null ? null : new Snapshot(root, m, m.table(table.id), state);
    }

    private String backupName() {
        return "backup " + manifest.id + " at " + root;
    }

    private void readKeys(KeyRing ring) throws IOException {
        keys = ring;
        keys.useFor(manifest.cluster.uuid);
        if (manifest.encryption != null) {
            if (!Key.SCHEME.equals(manifest.encryption.scheme)) {
                throw new IOException(backupName() + " is encrypted with " + manifest.encryption.scheme + ", and this connector knows "
                    + Key.SCHEME + " only: use a newer one");
            }
            key = keys.get(manifest.encryption.keyId, backupName());
            manifest.authenticate(key);
        }
        for (Manifest.Partition p : table.partitions) {
            keys.get(p.keyId, "partition " + p.index + " of " + backupName());
        }
    }

    private void findLog(boolean exact, Long history, Configuration conf) throws IOException {
        Path folder = new Path(root);
        try {
            if (state == State.LATEST) {
                log = LogArchive.latest(folder, conf, manifest, table, exact, keys, history);
            } else if (state.time != null && Values.micros(state.time) != manifest.cutMicros) {
                log = LogArchive.find(folder, conf, manifest, table, Values.micros(state.time), exact, keys, history);
            }
        } catch (IOException e) {
            throw new IOException(table.name + " as of " + (state.time == null ? "latest" : state.time) + ": "
                + e.getMessage() + "; " + backupName() + " is the newest before", e);
        }
    }

    /** Whether the sources contain an encryption key. */
    public boolean carriesKey() {
        return keys != null && keys.isUsed();
    }

    /** Where the rows of a partition are. */
    public Rows.Source source(int partition) {
        return new Rows.Source(root, manifest, table.name, table.partitions.get(partition), key, keys,
            log == null ? LogArchive.Chain.NONE : log.chains.get(partition));
    }

    /** Those of all partitions. */
    public List<Rows.Source> sources() {
        List<Rows.Source> sources = new ArrayList<>();
        table.partitions.forEach(p -> sources.add(source(p.index)));
        return sources;
    }

    /** Whether a time was asked for, and not a backup. */
    public boolean isOfTime() {
        return state.time != null || state == State.LATEST;
    }

    /** What {@link #find} finds it by again: the backup's ID, or the time of the cut. */
    public String when() {
        return !isOfTime() ? manifest.id : Values.instant(log == null ? manifest.cutMicros : log.atMicros).toString();
    }

    /** The second that it is of, since 2016. */
    public long seconds() {
        return log == null ? table.partitions.stream().mapToLong(p -> p.digest.atSeconds).max().orElse(0)
            : Values.seconds(Values.instant(log.atMicros));
    }

    @Override
    public String toString() {
        return "table " + table.name + (log == null ? " in backup " : " as of " + when() + " by the log and backup ") + manifest.id
            + " at " + root;
    }
}
