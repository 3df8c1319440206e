package io.github.pegasuskv.spark.write;

import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.Hex;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.MessageDigest;
import java.util.ArrayList;
import java.util.List;
import org.apache.hadoop.fs.FileSystem;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.BloomFilter;
import org.rocksdb.ChecksumType;
import org.rocksdb.CompressionType;
import org.rocksdb.EnvOptions;
import org.rocksdb.Options;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.SstFileWriter;

/** Writes the sorted tables of one partition: each on this machine first, then to remote files. Rows come in the order of their keys. */
final class TableWriter implements Closeable {
    private static final int CHUNK_BYTES = 1 << 20;

    private final FileSystem files;
    private final org.apache.hadoop.fs.Path remote;
    private final String prefix;
    private final Path local;
    private final ManifestBudget budget;
    private final EnvOptions env = new EnvOptions();
    private final BloomFilter filter = new BloomFilter(10, false);
    private final Options options;
    private final List<SetManifest.File> written = new ArrayList<>();
    private SstFileWriter writer; // null between tables
    private SetManifest.File table;
    private byte[] lastKey;
    private long tableBytes;

    /** Tables go to the folder remote, with names that begin with prefix; local is a file that it may use. */
    TableWriter(FileSystem files, org.apache.hadoop.fs.Path remote, String prefix, Path local, ManifestBudget budget) {
        RocksDB.loadLibrary();
        this.files = files;
        this.remote = remote;
        this.prefix = prefix;
        this.local = local;
        this.budget = budget;
        this.options = new Options().setCompressionType(CompressionType.SNAPPY_COMPRESSION)
            .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(2).setChecksumType(ChecksumType.kCRC32c)
                .setFilterPolicy(filter));
    }

    void put(byte[] key, byte[] value) throws IOException {
        try {
            if (writer == null) {
                writer = new SstFileWriter(env, options);
                writer.open(local.toString());
                table = new SetManifest.File();
                table.firstKey = Hex.of(key);
                tableBytes = 0;
            }
            writer.put(key, value);
        } catch (RocksDBException e) {
            throw new IOException("write table " + local + ": " + e.getMessage(), e);
        }
        lastKey = key;
        table.rows++;
        tableBytes += key.length + value.length;
        if (tableBytes >= budget.tableBytes()) {
            finishTable();
        }
    }

    /** Completes the last table and returns all of them. */
    List<SetManifest.File> finish() throws IOException {
        if (writer != null) {
            finishTable();
        }
        return written;
    }

    private void finishTable() throws IOException {
        try {
            writer.finish();
        } catch (RocksDBException e) {
            throw new IOException("finish table " + local + ": " + e.getMessage(), e);
        }
        writer.close();
        writer = null;
        table.lastKey = Hex.of(lastKey);
        table.name = prefix + String.format("-%06d.sst", written.size() + 1);
        budget.charge(table);
        upload();
        Files.delete(local);
        written.add(table);
    }

    /** The folder must be there: an attempt that is late does not make it again. */
    private void upload() throws IOException {
        MessageDigest sha = Digest.sha256();
        org.apache.hadoop.fs.Path to = new org.apache.hadoop.fs.Path(remote, table.name);
        try (InputStream in = Files.newInputStream(local); OutputStream out = files.createFile(to).build()) {
            byte[] chunk = new byte[CHUNK_BYTES];
            for (int n = in.read(chunk); n >= 0; n = in.read(chunk)) {
                sha.update(chunk, 0, n);
                out.write(chunk, 0, n);
                table.bytes += n;
            }
        }
        table.sha256 = Hex.of(sha.digest());
    }

    @Override
    public void close() throws IOException {
        if (writer != null) {
            writer.close();
        }
        options.close();
        filter.close();
        env.close();
        Files.deleteIfExists(local);
    }
}
