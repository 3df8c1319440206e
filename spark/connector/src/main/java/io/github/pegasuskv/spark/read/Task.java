package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.io.File;
import java.io.IOException;
import java.io.Serializable;
import java.nio.file.Path;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.SparkEnv;
import org.apache.spark.util.SerializableConfiguration;

/**
 * What tasks need to open partitions: which rows are wanted, how to reach remote files, and a folder of this machine that Spark removes if
 * they do not.
 */
public final class Task implements Serializable {
    private static final long serialVersionUID = 1;

    private final SerializableConfiguration conf;
    private final KeySelection selection;

    /** Tasks that read the selected rows, and reach remote files by this configuration. */
    public Task(Configuration conf, KeySelection selection) {
        this.conf = new SerializableConfiguration(conf);
        this.selection = selection;
    }

    /** Fetches and opens a key range of a partition. */
    public Rows open(Source source, Range range, Visibility visibility, boolean withData) throws IOException {
        return Rows.open(source, conf.value(), localFolder(), selection.within(range), visibility, withData);
    }

    KeySelection selection() {
        return selection;
    }

    /** One of Spark's local folders: spark.local.dir, or what the cluster's manager gives. */
    public static Path localFolder() {
        File[] folders = SparkEnv.get().blockManager().diskBlockManager().localDirs();
        return folders[ThreadLocalRandom.current().nextInt(folders.length)].toPath();
    }
}
