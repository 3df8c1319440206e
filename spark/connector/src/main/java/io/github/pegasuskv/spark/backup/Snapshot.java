package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Values;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;

/** A table as it was at one moment: at the cut of a backup, or later, by the log archive beside it. */
public final class Snapshot {
    public final String root;
    public final Manifest manifest;
    public final Manifest.Table table;
    private final State state;
    private boolean carriesKey;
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
    public static Snapshot find(String root, Configuration conf, String table, State state) throws IOException {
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
        KeyRing keys = new KeyRing(keyFiles, conf);
        String backup = "backup " + manifest.id + " at " + root;
        if (manifest.encryption != null) {
            if (!Key.SCHEME.equals(manifest.encryption.scheme)) {
                throw new IOException(backup + " is encrypted with " + manifest.encryption.scheme + ", and this connector knows "
                    + Key.SCHEME + " only: use a newer one");
            }
            key = keys.get(manifest.encryption.keyId, backup);
        }
        Path folder = new Path(root);
        try {
            if (state == State.LATEST) {
                log = LogArchive.latest(folder, conf, manifest, table, exact, keys);
            } else if (state.time != null && Values.micros(state.time) != manifest.cutMicros) {
                log = LogArchive.find(folder, conf, manifest, table, Values.micros(state.time), exact, keys);
            }
        } catch (IOException e) {
            throw new IOException(table.name + " as of " + (state.time == null ? "latest" : state.time) + ": "
                + e.getMessage() + "; " + backup + " is the newest before", e);
        }
        carriesKey = key != null || log != null && keys.isUsed();
        return this;
    }

    /** Whether the sources contain an encryption key. */
    public boolean carriesKey() {
        return carriesKey;
    }

    /** Where the rows of a partition are. */
    public Rows.Source source(int partition) {
        return new Rows.Source(root, manifest.id, table.name, table.partitions.get(partition), key,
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
