package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Times;
import java.time.Instant;
import java.time.ZoneId;

/** Which state of a table a user has asked for: a backup or a point in time. */
public final class State {
    /** The newest backup that has the table. */
    public static final State NEWEST_BACKUP = new State(null, null);
    /** The newest point in time: as far as the log archive leads from the newest backup. */
    static final State LATEST = new State(null, null);

    final String backup; // an ID or its beginning, or null
    final Instant time; // or null

    private State(String backup, Instant time) {
        this.backup = backup;
        this.time = time;
    }

    /** Parses a backup ID or its beginning. Null and "latest" mean the newest backup. */
    public static State ofBackup(String text) {
        return text == null || Times.isLatest(text) ? NEWEST_BACKUP : new State(text, null);
    }

    /** Parses a time, or "latest". */
    public static State ofTime(String option, String text, ZoneId zone) {
        return Times.isLatest(text) ? LATEST : new State(null, Times.parse(option, text, zone, Instant.now()));
    }

    /** Parses a complete backup ID or a time. Null and "latest" mean the newest backup. */
    public static State ofBackupOrTime(String option, String text, ZoneId zone) {
        return text == null || Times.isLatest(text) || Backups.isId(text) ? ofBackup(text) : ofTime(option, text, zone);
    }
}
