package io.github.pegasuskv.spark.backup;

import java.io.File;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.spark.SparkEnv;
import org.apache.spark.SparkFiles;

/** The keys that a user has named, read when the first one is needed. Tasks get what the driver has read. */
final class KeyRing implements Serializable {
    private static final long serialVersionUID = 1;
    private static final Pattern URL = Pattern.compile("[A-Za-z][A-Za-z0-9+.-]+:/.*");

    private final String files;
    private final transient Configuration conf; // null in tasks
    private final List<String> found = new ArrayList<>(); // the files that were read, for errors
    private List<Key> keys;
    private String cluster;

    /**
     * The files are separated by commas; null selects the setting pegasus.keyFile. That setting keeps its prefix when
     * it is changed in a running session.
     */
    KeyRing(String files, Configuration conf) {
        this.files = files != null ? files : conf.get("spark.hadoop.pegasus.keyFile", conf.get("pegasus.keyFile", ""));
        this.conf = conf;
    }

    /** The key of that ID, null for none; what is what it is for, for the error if it is missing. */
    Key get(String id, String what) throws IOException {
        if (id == null || id.isEmpty()) {
            return null;
        }
        Key key = find(id);
        if (key != null) {
            return key;
        }
        throw new IOException(what + " is encrypted with key " + id + ": option keyFile must name the file with that key"
            + (files.isBlank() ? "" : "; " + files + " has another: " + String.join(", ", found)));
    }

    /** The key of that ID, null if it is missing or there is none. */
    Key find(String id) throws IOException {
        return id == null ? null : keys().stream().filter(key -> key.id().equals(id)).findFirst().orElse(null);
    }

    /** Says which cluster's folder is read. MACs cover its UUID. */
    void useFor(String uuid) {
        cluster = uuid;
    }

    /** The UUID that {@link #useFor} was given. */
    String cluster() {
        return cluster;
    }

    /** The key of a file's object, null if that is named by its plain hash and so is not encrypted. */
    Key of(Manifest.File f, String what) throws IOException {
        if (f.object.startsWith(f.sha256, 3)) {
            return null;
        }
        for (Key key : keys()) {
            if (f.object.startsWith(key.objectHash(f.sha256), 3)) {
                return key;
            }
        }
        throw new IOException(what + " is encrypted with a key that option keyFile does not name: add its file");
    }

    /** Reads the keys although none may be needed. If a file is missing, {@link #of} fails for what needs one. */
    void readIfThere() throws IOException {
        try {
            keys();
        } catch (FileNotFoundException e) {
            keys = null;
        }
    }

    /** Whether any key was read. */
    boolean isUsed() {
        return keys != null && !keys.isEmpty();
    }

    private synchronized List<Key> keys() throws IOException {
        if (keys == null && conf != null) {
            List<Key> read = new ArrayList<>();
            for (String file : files.split(",")) {
                if (!file.isBlank()) {
                    Path path = locate(file.trim());
                    Key key = Key.read(path, conf);
                    read.add(key);
                    found.add("key " + key.id() + " in " + path);
                }
            }
            keys = read;
        }
        return keys == null ? List.of() : keys;
    }

    /** A URL means itself. Another name is looked up on the driver, among --files, then on the default file system. */
    private Path locate(String name) throws IOException {
        Set<Path> tried = new LinkedHashSet<>();
        if (!URL.matcher(name).matches()) {
            for (File file : onDriver(name)) {
                Path path = new Path(file.getAbsoluteFile().toURI());
                if (file.exists()) {
                    return path;
                }
                tried.add(path);
            }
        }
        Path given = new Path(StorageUrls.forHadoop(name, conf));
        FileSystem system = given.getFileSystem(conf);
        Path path = system.makeQualified(given);
        if (system.exists(path)) {
            return path;
        }
        tried.add(path);
        throw new FileNotFoundException("key file " + name + " was not found; the driver tried " + tried
            + ": correct option keyFile, or pass the file with --files");
    }

    private static List<File> onDriver(String name) {
        File file = name.startsWith("~/") ? new File(System.getProperty("user.home"), name.substring(2)) : new File(name);
        return file.isAbsolute() || SparkEnv.get() == null ? List.of(file) : List.of(file, new File(SparkFiles.get(name)));
    }
}
