package io.github.pegasuskv.spark.cluster;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.DistributedFileSystem;

/** HDFS, except that an executor is killed in its second SSTable: the first is complete, and this one is still open. */
public final class PausingHdfs extends DistributedFileSystem {
    /** The setting that names the file for {@link Victim}. */
    static final String PID_FILE = "test.victim";

    private static final AtomicInteger TABLES = new AtomicInteger();

    @Override
    public HdfsDataOutputStreamBuilder createFile(Path path) {
        String pidFile = getConf().get(PID_FILE);
        if (path.getName().endsWith(".sst") && TABLES.incrementAndGet() == 2) {
            try {
                try (FSDataOutputStream out = super.createFile(path).build()) {
                    out.writeBytes("the beginning of a table");
                    out.hflush();
                    Victim.offer(pidFile);
                }
                delete(path, false); // the other executor was first
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
        return super.createFile(path);
    }
}
