import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.stream.IntStream;
import org.rocksdb.*;

/** Writes databases as Apache Pegasus keeps a replica, with RocksDB's own library, and beside each what it finds in them: KEY VALUE in hex, a line each. */
public class MakeBackup {
    static final String[] FORMATS = {
        // format_version checksum compression index
        "2 kCRC32c SNAPPY_COMPRESSION kBinarySearch",
        "3 kxxHash ZLIB_COMPRESSION kBinarySearch",
        "4 kxxHash64 LZ4_COMPRESSION kTwoLevelIndexSearch",
        "5 kXXH3 ZSTD_COMPRESSION kBinarySearch",
        "5 kXXH3 LZ4_COMPRESSION kBinarySearchWithFirstKey",
        "6 kXXH3 NO_COMPRESSION kTwoLevelIndexSearch",
        "6 kCRC32c LZ4HC_COMPRESSION kBinarySearch",
    };

    static List<byte[]> hashKeys; // those that the current partition owns, in order

    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        for (int i = 0; i < FORMATS.length; i++) {
            make(Path.of(args[0], String.valueOf(i)), FORMATS[i].split(" "), i);
        }
    }

    static void make(Path dir, String[] format, int seed) throws Exception {
        Files.createDirectories(dir);
        hashKeys = IntStream.range(0, 99999).mapToObj(i -> String.format("user%05d", i).getBytes(StandardCharsets.UTF_8))
            .filter(key -> Long.remainderUnsigned(crc64(key), FORMATS.length) == seed).limit(700).toList();
        BlockBasedTableConfig table = new BlockBasedTableConfig()
            .setFormatVersion(Integer.parseInt(format[0])).setChecksumType(ChecksumType.valueOf(format[1]))
            .setIndexType(IndexType.valueOf(format[3])).setBlockSize(seed % 2 == 0 ? 300 : 4096).setFilterPolicy(new BloomFilter(10, false))
            .setDataBlockIndexType(seed % 3 == 0 ? DataBlockIndexType.kDataBlockBinaryAndHash : DataBlockIndexType.kDataBlockBinarySearch);
        ColumnFamilyOptions options = new ColumnFamilyOptions()
            .setTableFormatConfig(table).setCompressionType(CompressionType.valueOf(format[2])).setWriteBufferSize(64 << 10)
            .setTargetFileSizeBase(32 << 10).setMaxBytesForLevelBase(100 << 10).setLevel0FileNumCompactionTrigger(3);
        List<ColumnFamilyDescriptor> families = List.of(
            new ColumnFamilyDescriptor(RocksDB.DEFAULT_COLUMN_FAMILY, options), new ColumnFamilyDescriptor("pegasus_meta_cf".getBytes(), options));
        List<ColumnFamilyHandle> handles = new ArrayList<>();
        DBOptions db = new DBOptions().setCreateIfMissing(true).setCreateMissingColumnFamilies(true);
        try (RocksDB rocks = RocksDB.open(db, dir.resolve("work").toString(), families, handles);
             WriteOptions write = new WriteOptions().setDisableWAL(true)) {
            fill(rocks, handles, write, dir, options, new Random(seed), seed % 2);
            for (ColumnFamilyHandle handle : handles) {
                rocks.flush(new FlushOptions().setWaitForFlush(true), handle);
            }
            try (Checkpoint checkpoint = Checkpoint.create(rocks)) {
                checkpoint.createCheckpoint(dir.resolve("checkpoint").toString());
            }
            dump(rocks, dir.resolve("rows"));
            handles.forEach(ColumnFamilyHandle::close);
        }
    }

    static void fill(RocksDB rocks, List<ColumnFamilyHandle> handles, WriteOptions write, Path dir, ColumnFamilyOptions options, Random random, int version)
            throws Exception {
        rocks.put(handles.get(1), write, "pegasus_data_version".getBytes(), String.valueOf(version).getBytes());
        rocks.put(write, new byte[0], value(0, version, new byte[0])); // what a replica writes where a mutation changes nothing
        for (int i = 0; i < 6000; i++) {
            byte[] key = key(random.nextInt(2000));
            switch (random.nextInt(5)) {
                case 0 -> rocks.delete(write, key);
                default -> {
                    byte[] data = new byte[random.nextInt(i % 1000 == 0 ? 20000 : 120)];
                    random.nextBytes(data);
                    Arrays.fill(data, 0, data.length / 2, (byte) 'x');
                    rocks.put(write, key, value(random.nextInt(3) == 0 ? 400000000 + i : 0, version, data));
                }
            }
            if (i == 3000) {
                ingest(rocks, dir, options, version);
            }
        }
    }

    /** A bulk load: rows that get their sequence number from the database. */
    static void ingest(RocksDB rocks, Path dir, ColumnFamilyOptions options, int version) throws Exception {
        String file = dir.resolve("load.sst").toString();
        try (Options all = new Options(new DBOptions(), options); SstFileWriter writer = new SstFileWriter(new EnvOptions(), all)) {
            writer.open(file);
            for (int i = 500; i < 700; i++) {
                writer.put(key(i), value(0, version, ("loaded " + i).getBytes()));
            }
            writer.finish();
        }
        rocks.ingestExternalFile(List.of(file), new IngestExternalFileOptions().setMoveFiles(true));
    }

    static byte[] key(int i) {
        byte[] hash = hashKeys.get(i / 3);
        return ByteBuffer.allocate(2 + hash.length + 1).putShort((short) hash.length).put(hash).put((byte) ('a' + i % 3)).array();
    }

    static long crc64(byte[] data) {
        long crc = -1;
        for (byte b : data) {
            crc ^= b & 0xff;
            for (int bit = 0; bit < 8; bit++) {
                crc = crc >>> 1 ^ (crc & 1) * 0x9a6c9329ac4bc9b5L;
            }
        }
        return ~crc;
    }

    static byte[] value(int expiry, int version, byte[] data) {
        ByteBuffer b = ByteBuffer.allocate(4 + 8 * version + data.length).putInt(expiry);
        return (version == 1 ? b.putLong(1700000000000000L << 8 | 1 << 1) : b).put(data).array();
    }

    static void dump(RocksDB rocks, Path file) throws Exception {
        HexFormat hex = HexFormat.of();
        List<String> lines = new ArrayList<>();
        try (RocksIterator rows = rocks.newIterator()) {
            for (rows.seekToFirst(); rows.isValid(); rows.next()) {
                lines.add(hex.formatHex(rows.key()) + " " + hex.formatHex(rows.value()));
            }
            rows.status();
        }
        Files.write(file, lines);
    }
}
