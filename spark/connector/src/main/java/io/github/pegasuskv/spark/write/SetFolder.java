package io.github.pegasuskv.spark.write;

import io.github.pegasuskv.spark.backup.StorageUrls;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.FileAlreadyExistsException;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.spark.sql.SaveMode;

/**
 * The folder of a set. Tasks write into a folder of their own within it; the driver moves what counts to its place, and writes set.json
 * last. Until then nothing of an older set is touched.
 */
final class SetFolder {
    private static final String BUILDING = "_building";
    private static final String DATA = "data";

    private final FileSystem files;
    private final Path folder;
    private final Path building;

    SetFolder(String url, Configuration conf) throws IOException {
        folder = new Path(StorageUrls.forHadoop(url, conf));
        files = folder.getFileSystem(conf);
        building = new Path(folder, BUILDING + "/" + UUID.randomUUID());
    }

    /** Where tasks write. */
    String building() {
        return building.toString();
    }

    /** Whether there is something to do in this mode; an error if it forbids it. */
    boolean begin(SaveMode mode) throws IOException {
        boolean isSet = isSet();
        if (mode == SaveMode.Append) {
            throw new UnsupportedOperationException(folder
                + ": a bulk-load dataset is written once, and nothing can be appended: write another one");
        }
        if (mode == SaveMode.Ignore && isSet) {
            return false;
        }
        checkFree(mode);
        checkForeign();
        files.mkdirs(building);
        return true;
    }

    private boolean isSet() throws IOException {
        return files.exists(new Path(folder, SetManifest.NAME));
    }

    private void checkFree(SaveMode mode) throws IOException {
        if (mode != SaveMode.Overwrite && isSet()) {
            throw new FileAlreadyExistsException(folder + ": it already has a bulk-load dataset: choose another folder, or mode overwrite");
        }
    }

    /**
     * Nobody's files but those of a set are in the folder, whether it was completed or not: its data is removed as a whole. Hidden ones may
     * be beside it: the server leaves an empty folder where it has written.
     */
    private void checkForeign() throws IOException {
        list(folder, SetManifest.NAME + "|" + DATA + "|" + BUILDING + "|\\..*");
        for (FileStatus partition : list(new Path(folder, DATA), "\\d{5}")) {
            list(partition.getPath(), "\\d{6}\\.sst");
        }
    }

    /** What is in a folder, if there is one; an error if a name is not as a set has it. */
    private FileStatus[] list(Path path, String names) throws IOException {
        if (!files.exists(path)) {
            return new FileStatus[0];
        }
        FileStatus[] found = files.listStatus(path);
        for (FileStatus file : found) {
            if (!file.getPath().getName().matches(names)) {
                throw new FileAlreadyExistsException(file.getPath() + ": this is not part of a bulk-load dataset: choose another folder");
            }
        }
        return found;
    }

    /** Replaces the older set, if any, and makes this one exist. The files' names are those that tasks gave them; they get their own. */
    void commit(SetManifest set, SaveMode mode) throws IOException {
        checkFree(mode); // another job may have been faster
        checkForeign();
        checkLengths(set);
        files.delete(new Path(folder, SetManifest.NAME), false);
        files.delete(new Path(folder, DATA), true);
        for (SetManifest.Partition p : set.partitions) {
            String data = String.format(DATA + "/%05d", p.index);
            if (!p.files.isEmpty()) {
                files.mkdirs(new Path(folder, data));
            }
            int n = 0;
            for (SetManifest.File f : p.files) {
                String name = data + String.format("/%06d.sst", ++n);
                move(f.name, name);
                f.name = name;
            }
        }
        try (OutputStream out = files.createFile(new Path(building, SetManifest.NAME)).build()) {
            out.write(set.encode());
        }
        move(SetManifest.NAME, SetManifest.NAME);
    }

    private void checkLengths(SetManifest set) throws IOException {
        Map<String, Long> lengths = new HashMap<>();
        for (FileStatus file : files.listStatus(building)) {
            lengths.put(file.getPath().getName(), file.getLen());
        }
        for (SetManifest.Partition p : set.partitions) {
            for (SetManifest.File f : p.files) {
                if (!Long.valueOf(f.bytes).equals(lengths.get(f.name))) {
                    throw new FileNotFoundException(new Path(building, f.name) + ": it has " + lengths.get(f.name) + " bytes, " + f.bytes
                        + " were written");
                }
            }
        }
    }

    private void move(String from, String to) throws IOException {
        Path source = new Path(building, from);
        Path target = new Path(folder, to);
        if (!files.rename(source, target)) {
            throw new IOException("rename " + source + " to " + target + ": refused by the file system");
        }
    }

    /** Removes what tasks have left. */
    void end() throws IOException {
        files.delete(building, true);
        Path parent = building.getParent();
        if (files.exists(parent) && files.listStatus(parent).length == 0) {
            files.delete(parent, false);
        }
    }
}
