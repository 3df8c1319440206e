package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.Hex;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The backups of one cluster: a folder on any of Hadoop's file systems. */
public final class Backups {
    private static final Pattern ID = Pattern.compile("\\d{8}T\\d{6}\\.\\d{6}Z-[0-9a-f]{4}");
    /** A file below names/: its serial number, the table's id, and the newest backup at that time. */
    private static final Pattern HOLDER = Pattern.compile("(\\d{1,18})_(\\d{1,18})(?:_(" + ID + "))?");
    private static final DateTimeFormatter NAME_TIME = DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmss.SSSSSS'Z'");
    private static final String SUFFIX = ".json";
    private static final Pattern MANIFEST = Pattern.compile(ID + Pattern.quote(SUFFIX));
    private static final Logger LOG = LoggerFactory.getLogger(Backups.class);

    private final Path root;
    private final FileSystem files;

    /** Opens the folder. The error names it if no backups are kept there. */
    public Backups(String url, Configuration conf) throws IOException {
        root = new Path(StorageUrls.forHadoop(url, conf));
        files = root.getFileSystem(conf);
        if (!files.exists(new Path(root, "root.json"))) {
            if (ids().isEmpty()) {
                throw new FileNotFoundException(root + ": not a backup folder: it has no root.json and no backup. Name the "
                    + "folder that pegasus backup create got as --to");
            }
            LOG.warn("{} has lost its root.json: check the other files with pegasus backup verify", root);
        }
    }

    /** The backup of that ID, which must have the table. */
    public Manifest get(String id, String table) throws IOException {
        if (!ID.matcher(id).matches()) {
            throw new IllegalArgumentException("\"" + id + "\" is not a backup ID: want one such as 20261201T101500.123456Z-7f3a");
        }
        Path path = manifestPath(id);
        if (!files.exists(path)) {
            List<String> ids = ids();
            throw new FileNotFoundException(path + ": there is no such backup; "
                + (ids.isEmpty() ? "there are none" : "the newest is " + ids.get(0)));
        }
        Manifest m = read(id);
        if (table != null && m.table(table) == null) {
            throw new IOException(path + ": the backup has no table " + table + "; it has " + m.tableNames());
        }
        return m;
    }

    /** The newest backup that has the table, of those whose cut was not after the time; null stands for no limit, and for any table. */
    public Manifest newest(String table, Instant asOf) throws IOException {
        String others = "";
        for (String id : ids()) {
            if (asOf != null && time(id.substring(0, id.indexOf('-'))).isAfter(asOf)) {
                continue;
            }
            Manifest m = read(id);
            if (table == null || m.table(table) != null) {
                return m;
            }
            others = others.isEmpty() ? "; the newest has " + m.tableNames() : others;
        }
        throw new IOException(root + ": no backup" + (asOf == null ? "" : " from " + asOf + " or before")
            + (table == null ? "" : " has table " + table) + others);
    }

    /**
     * The newest backup before another that has one of its tables, null if there is none. After a disk rollback, an
     * earlier table may have had the same id.
     */
    Manifest before(Manifest later, Manifest.Table table) throws IOException {
        for (String id : ids()) {
            Manifest m = id.compareTo(later.id) < 0 ? read(id) : null;
            Manifest.Table older = m == null ? null : m.table(table.id);
            if (older != null && older.canBe(table, m.cutMicros / 1_000_000)) {
                return m;
            }
        }
        return null;
    }

    /** Whether the folder records that another archived table took a table's name after a backup. */
    boolean wasReplaced(Manifest backup, Manifest.Table table) throws IOException {
        String hash = Hex.of(Digest.sha256().digest(table.name.getBytes(StandardCharsets.UTF_8)));
        Path folder = new Path(root, "names/" + hash.substring(0, 32));
        return list(files, folder, HOLDER, false).stream().map(file -> HOLDER.matcher(file.getPath().getName())).filter(Matcher::matches)
            .max(Comparator.comparingLong(holder -> Long.parseLong(holder.group(1))))
            .map(last -> Long.parseLong(last.group(2)) != table.id && last.group(3) != null && last.group(3).compareTo(backup.id) >= 0)
            .orElse(false);
    }

    /** The ID that a text stands for: an ID, or the beginning of exactly one. */
    String complete(String prefix) throws IOException {
        if (isId(prefix)) {
            return prefix;
        }
        List<String> ids = ids();
        ids.removeIf(id -> prefix.isEmpty() || !id.startsWith(prefix));
        if (ids.size() > 1) {
            throw new IllegalArgumentException("\"" + prefix + "\" begins the IDs of " + ids.size() + " backups at "
                + root + ", from " + ids.get(ids.size() - 1) + " to " + ids.get(0) + ": name one");
        }
        if (ids.isEmpty()) {
            throw new IllegalArgumentException("\"" + prefix + "\" is not a backup ID at " + root + ": want one such as "
                + "20261201T101500.123456Z-7f3a or latest; for a time use option asOf or TIMESTAMP AS OF");
        }
        return ids.get(0);
    }

    /** The names of the tables in a backup; none if the backup has been removed. */
    public List<String> tableNames(String id) throws IOException {
        try {
            return read(id).tables.stream().map(t -> t.name).collect(Collectors.toList());
        } catch (FileNotFoundException e) {
            return List.of();
        }
    }

    private Manifest read(String id) throws IOException {
        Path path = manifestPath(id);
        try (InputStream in = files.open(path)) {
            Manifest m = Manifest.parse(path.toString(), in.readAllBytes());
            if (!id.equals(m.id)) {
                throw new IOException(path + ": it is the manifest of " + m.id);
            }
            return m;
        }
    }

    private Path manifestPath(String id) {
        return new Path(root, "backups/" + id + SUFFIX);
    }

    /** The IDs of all backups, newest first. */
    public List<String> ids() throws IOException {
        List<String> ids = new ArrayList<>();
        for (FileStatus file : list(files, new Path(root, "backups"), MANIFEST, false)) {
            String name = file.getPath().getName();
            ids.add(name.substring(0, name.length() - SUFFIX.length()));
        }
        ids.sort(Comparator.reverseOrder());
        return ids;
    }

    /** The files, or the subfolders, of a folder whose names match. Anything else is stray, and gets a warning. */
    static List<FileStatus> list(FileSystem files, Path folder, Pattern names, boolean subfolders) throws IOException {
        List<FileStatus> own = new ArrayList<>();
        if (!files.exists(folder)) {
            return own;
        }
        Path stray = null;
        for (FileStatus file : files.listStatus(folder)) {
            String name = file.getPath().getName();
            if (file.isDirectory() == subfolders && names.matcher(name).matches()) {
                own.add(file);
            } else if (!name.startsWith(".")) {
                stray = file.getPath();
            }
        }
        if (stray != null) {
            LOG.warn("stray files such as {} are ignored", stray);
        }
        return own;
    }

    /** The time in the name of a backup, or of a segment of a log archive. */
    static Instant time(String text) {
        return LocalDateTime.parse(text, NAME_TIME).toInstant(ZoneOffset.UTC);
    }

    static String timeText(Instant time) {
        return NAME_TIME.format(time.atOffset(ZoneOffset.UTC));
    }

    /** Whether the text has the form of a backup's ID. */
    public static boolean isId(String text) {
        return ID.matcher(text).matches();
    }
}
