import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.MessageDigest;
import java.util.*;
import java.util.regex.*;
import org.rocksdb.*;

/**
 * Does with RocksDB 6.6.4 what the replicas of Apache Pegasus do, with their options but smaller files.
 *
 * <pre>
 * backup DIR VERSION WRITES BYTES  writes to a table, splits it from 2 to 8 partitions meanwhile, and backs it up to DIR/users_2
 * load DIR VERSION                 writes the bulk-load folder DIR/users, with overlapping files and an empty partition
 * ingest FOLDER DIR                ingests a bulk-load folder into an empty table, and backs that up to DIR/users_2
 * </pre>
 *
 * The first two also write DIR/model, with a line for each row that a client would read: key, expiry and data in hex.
 */
public class Apache {
    static final HexFormat HEX = HexFormat.of();
    static final Random random = new Random(1);
    static final TreeMap<String, String> model = new TreeMap<>();
    static final List<Replica> opened = new ArrayList<>();
    static Path work;
    static long fileBytes = 32 << 10;

    record Replica(RocksDB db, List<ColumnFamilyHandle> families) {}

    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        Path dir = Path.of(args[args[0].equals("ingest") ? 2 : 1]);
        work = Files.createDirectories(dir.resolve(".work"));
        switch (args[0]) {
            case "backup" -> backup(dir, Integer.parseInt(args[2]), Integer.parseInt(args[3]), Integer.parseInt(args[4]));
            case "load" -> load(dir, Integer.parseInt(args[2]));
            case "ingest" -> backUp(dir, ingest(Path.of(args[1]), 1), -1);
            default -> throw new IllegalArgumentException(args[0]);
        }
        for (Replica replica : opened) {
            replica.families.forEach(ColumnFamilyHandle::close);
            replica.db.close();
        }
    }

    static ColumnFamilyOptions dataOptions() {
        CompressionType none = CompressionType.NO_COMPRESSION;
        CompressionType lz4 = CompressionType.LZ4_COMPRESSION;
        return new ColumnFamilyOptions().setNumLevels(6).setCompressionPerLevel(List.of(none, none, lz4, lz4, lz4, lz4))
            .setWriteBufferSize(2 * fileBytes).setTargetFileSizeBase(fileBytes).setMaxBytesForLevelBase(2 * fileBytes)
            .useCappedPrefixExtractor(8) // in place of the hash key, which Java cannot express
            .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(2).setFilterPolicy(new BloomFilter(10, false)));
    }

    static Replica open(Path dir) throws RocksDBException {
        List<ColumnFamilyHandle> handles = new ArrayList<>();
        List<ColumnFamilyDescriptor> families = List.of(new ColumnFamilyDescriptor(RocksDB.DEFAULT_COLUMN_FAMILY, dataOptions()),
            new ColumnFamilyDescriptor("pegasus_meta_cf".getBytes(), dataOptions().setCompressionPerLevel(List.of())
                .setCompressionType(CompressionType.NO_COMPRESSION)));
        DBOptions options = new DBOptions().setCreateIfMissing(true).setCreateMissingColumnFamilies(true).setAtomicFlush(true);
        opened.add(new Replica(RocksDB.open(options, dir.toString(), families, handles), handles));
        return opened.getLast();
    }

    static final class Writes {
        static final WriteOptions NO_LOG = new WriteOptions().setDisableWAL(true);
    }

    static Replica create(int version) throws Exception {
        Replica replica = open(Files.createTempDirectory(work, "replica"));
        replica.db.put(replica.families.get(1), Writes.NO_LOG, "pegasus_data_version".getBytes(), String.valueOf(version).getBytes());
        replica.db.put(Writes.NO_LOG, new byte[0], value(0, version, 0, new byte[0])); // a mutation that changed nothing
        return replica;
    }

    static void backup(Path dir, int version, int writes, int bytes) throws Exception {
        boolean large = writes > 100_000; // for measurements: the default file size, and no model
        if (large) {
            fileBytes = 64 << 20;
        }
        List<Replica> table = new ArrayList<>(List.of(create(version), create(version)));
        for (int i = 1; i <= writes; i++) {
            byte[] key = key(random.nextInt(large ? Integer.MAX_VALUE : writes / 3));
            RocksDB owner = table.get(partitionOf(key, table.size())).db;
            if (random.nextInt(5) == 0) {
                owner.delete(Writes.NO_LOG, key);
                model.remove(HEX.formatHex(key));
            } else {
                owner.put(Writes.NO_LOG, key, newValue(key, version, 1700000000000000L + i << 8 | 2, bytes, !large));
            }
            if (i == writes / 200 || i == (large ? writes / 100 : writes / 2)) {
                for (Replica parent : List.copyOf(table)) { // a child starts as a checkpoint, and both keep the other's rows
                    table.add(open(checkpoint(parent, Files.createTempDirectory(work, "child").resolve("rdb"))));
                }
            }
        }
        backUp(dir, table, 2);
        writeModel(dir);
    }

    static byte[] key(int i) {
        byte[] hash = i % 50 == 0 ? new byte[0] : ("user" + i / 4).getBytes();
        byte[] sort = (i % 4 == 1 ? "" : "s" + i).getBytes();
        return ByteBuffer.allocate(2 + hash.length + sort.length).putShort((short) hash.length).put(hash).put(sort).array();
    }

    /** Half of the data compresses. */
    static byte[] newValue(byte[] key, int version, long timetag, int bytes, boolean remember) {
        byte[] data = new byte[random.nextInt(2 * bytes)];
        random.nextBytes(data);
        Arrays.fill(data, 0, data.length / 2, (byte) 'x');
        int expiry = random.nextInt(3) == 0 ? 2_000_000_000 + random.nextInt(1000) : 0;
        if (remember) {
            model.put(HEX.formatHex(key), "%08x %s".formatted(expiry, HEX.formatHex(data)));
        }
        return value(expiry, version, timetag, data);
    }

    static byte[] value(int expiry, int version, long timetag, byte[] data) {
        ByteBuffer b = ByteBuffer.allocate(4 + 8 * version + data.length).putInt(expiry);
        return (version == 1 ? b.putLong(timetag) : b).put(data).array();
    }

    static int partitionOf(byte[] key, int count) {
        int length = ByteBuffer.wrap(key).getShort() & 0xffff;
        long crc = -1;
        for (byte b : Arrays.copyOfRange(key, 2, length > 0 ? 2 + length : key.length)) {
            crc ^= b & 0xff;
            for (int bit = 0; bit < 8; bit++) {
                crc = crc >>> 1 ^ (crc & 1) * 0x9a6c9329ac4bc9b5L;
            }
        }
        return (int) Long.remainderUnsigned(~crc, count);
    }

    static Path checkpoint(Replica replica, Path to) throws Exception {
        replica.db.flush(new FlushOptions().setWaitForFlush(true), replica.families);
        try (Checkpoint checkpoint = Checkpoint.create(replica.db)) {
            checkpoint.createCheckpoint(to.toString());
        }
        return to;
    }

    static void backUp(Path dir, List<Replica> table, int initialCount) throws Exception {
        Path folder = dir.resolve("users_2");
        Files.writeString(Files.createDirectories(folder.resolve("meta")).resolve("app_metadata"),
            "{\"app_name\":\"users\",\"app_id\":2,\"partition_count\":%d,\"envs\":{},\"max_replica_count\":1,\"init_partition_count\":%d}"
                .formatted(table.size(), initialCount));
        for (int i = 0; i < table.size(); i++) {
            Path partition = Files.createDirectories(folder.resolve(String.valueOf(i)));
            Path checkpoint = checkpoint(table.get(i), partition.resolve("chkpt_127.0.0.1_34801"));
            try (var files = Files.list(checkpoint)) {
                list(files.sorted().toList(), checkpoint.resolve("backup_metadata"), "checkpoint_total_size");
            }
            Files.writeString(partition.resolve("current_checkpoint"), checkpoint.getFileName().toString());
        }
    }

    static void list(List<Path> files, Path listing, String totalName) throws Exception {
        StringJoiner entries = new StringJoiner(",");
        long total = 0;
        for (Path file : files) {
            entries.add("{\"name\":\"%s\",\"size\":%d,\"md5\":\"%s\"}".formatted(file.getFileName(), Files.size(file), md5(file)));
            total += Files.size(file);
        }
        Files.writeString(listing, "{\"files\":[%s],\"%s\":%d}".formatted(entries, totalName, total));
    }

    static String md5(Path file) throws Exception {
        return HEX.formatHex(MessageDigest.getInstance("MD5").digest(Files.readAllBytes(file)));
    }

    static void writeModel(Path dir) throws IOException {
        Files.write(dir.resolve("model"), model.entrySet().stream().map(row -> row.getKey() + " " + row.getValue()).toList());
    }

    static void load(Path dir, int version) throws Exception {
        Path folder = Files.createDirectories(dir.resolve("users"));
        Files.writeString(folder.resolve("bulk_load_info"), "{\"cluster\":\"onebox\",\"app_id\":2,\"app_name\":\"users\",\"partition_count\":4}");
        for (int p = 0; p < 4; p++) {
            Path partition = Files.createDirectories(folder.resolve(String.valueOf(p)));
            List<Path> files = new ArrayList<>();
            for (String name : p == 3 ? List.<String>of() : List.of("2.sst", "10.sst", "1.sst")) { // the order is that of the listing
                TreeSet<byte[]> keys = new TreeSet<>(Arrays::compareUnsigned);
                random.ints(1000, 0, 2000).mapToObj(Apache::key).forEach(keys::add);
                files.add(partition.resolve(name));
                try (Options options = new Options(); SstFileWriter writer = new SstFileWriter(new EnvOptions(), options)) {
                    writer.open(files.getLast().toString());
                    for (byte[] key : keys) {
                        if (partitionOf(key, 4) == p) {
                            writer.put(key, newValue(key, version, 0, 50, true));
                        }
                    }
                    writer.finish();
                }
            }
            list(files, partition.resolve("bulk_load_metadata"), "file_total_size");
        }
        writeModel(dir);
    }

    /** Makes the checks of Apache Pegasus with its local provider, ingests, and reads each row in its partition by a scan and by key. */
    static List<Replica> ingest(Path folder, int version) throws Exception {
        int count = (int) number(checked(folder.resolve("bulk_load_info")), "partition_count");
        List<Replica> table = new ArrayList<>();
        for (int p = 0; p < count; p++) {
            Path listing = checked(folder.resolve(p + "/bulk_load_metadata"));
            Matcher entry = Pattern.compile("\"name\":\"([^\"]+)\",\"size\":(\\d+),\"md5\":\"(\\w+)\"").matcher(Files.readString(listing));
            List<String> files = new ArrayList<>();
            long total = 0;
            while (entry.find()) {
                Path file = checked(listing.resolveSibling(entry.group(1)));
                require(Files.size(file) == Long.parseLong(entry.group(2)) && md5(file).equals(entry.group(3)), file + " is not as listed");
                files.add(Files.copy(file, Files.createTempDirectory(work, "download").resolve(entry.group(1))).toString());
                total += Files.size(file);
            }
            require(total > 0 && total == number(listing, "file_total_size"), listing + " has a wrong file_total_size");
            Replica replica = create(version);
            replica.db.ingestExternalFile(files, new IngestExternalFileOptions().setMoveFiles(true));
            try (RocksIterator rows = replica.db.newIterator(new ReadOptions().setTotalOrderSeek(true))) {
                for (rows.seekToFirst(); rows.isValid(); rows.next()) {
                    require(rows.key().length < 2 || partitionOf(rows.key(), count) == p, "a row is in the wrong partition");
                    require(Arrays.equals(replica.db.get(rows.key()), rows.value()), "a row is not found by its key");
                }
                rows.status();
            }
            table.add(replica);
        }
        return table;
    }

    static Path checked(Path file) throws Exception {
        String want = "{\"size\":%d,\"md5\":\"%s\"}".formatted(Files.size(file), md5(file));
        require(Files.readString(file.resolveSibling("." + file.getFileName() + ".meta")).strip().equals(want), file + " differs from its .meta file");
        return file;
    }

    static long number(Path file, String name) throws IOException {
        Matcher m = Pattern.compile("\"" + name + "\":(\\d+)").matcher(Files.readString(file));
        require(m.find(), file + " has no " + name);
        return Long.parseLong(m.group(1));
    }

    static void require(boolean holds, String otherwise) {
        if (!holds) {
            throw new IllegalStateException(otherwise);
        }
    }
}
