import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.MessageDigest;
import java.util.*;
import java.util.zip.*;
import org.rocksdb.*;

/**
 * Writes splits.zip, a backup whose tables were split as Apache Pegasus does it: a child starts as a checkpoint of its parent.
 * Run it with rocksdbjni 6.6.4: java -cp rocksdbjni.jar MakeSplits.java splits.zip
 *
 * <p>Row i has the hash key k{i} and the sort key s, or from 40 on an empty hash key and the sort key k{i}. All start as "old".
 * <ul>
 *   <li>plain has 2 partitions, and was never split.
 *   <li>emptied was split from 1 to 2 partitions. Then all rows were deleted.
 *   <li>users was split from 3 to 6 partitions, and row i was set to "new" if i % 3 == 1. Then it was split to 12, and row i was
 *       deleted if i % 3 == 2.
 * </ul>
 */
public class MakeSplits {
    static final int ROWS = 60;
    static ZipOutputStream zip;

    record Partition(RocksDB db, List<ColumnFamilyHandle> families) {}

    public static void main(String[] args) throws Exception {
        RocksDB.loadLibrary();
        try (OutputStream file = Files.newOutputStream(Path.of(args[0])); ZipOutputStream out = new ZipOutputStream(file)) {
            zip = out;
            backUp("plain_1", create(2), 2);

            List<Partition> emptied = split(create(1));
            write(emptied, 0, 1, null);
            backUp("emptied_2", emptied, 1);

            List<Partition> users = split(create(3));
            write(users, 1, 3, "new");
            write(split(users), 2, 3, null);
            backUp("users_3", users, 3);
        }
    }

    static List<Partition> create(int count) throws Exception {
        List<Partition> table = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            Partition p = open(Files.createTempDirectory("splits"));
            p.db.put(p.families.get(1), "pegasus_data_version".getBytes(), "1".getBytes());
            table.add(p);
        }
        write(table, 0, 1, "old");
        return table;
    }

    static Partition open(Path dir) throws Exception {
        ColumnFamilyOptions options = new ColumnFamilyOptions().setDisableAutoCompactions(true)
            .setTableFormatConfig(new BlockBasedTableConfig().setFormatVersion(2).setChecksumType(ChecksumType.kCRC32c));
        List<ColumnFamilyHandle> handles = new ArrayList<>();
        return new Partition(RocksDB.open(new DBOptions().setCreateIfMissing(true).setCreateMissingColumnFamilies(true), dir.toString(),
            List.of(new ColumnFamilyDescriptor(RocksDB.DEFAULT_COLUMN_FAMILY, options),
                new ColumnFamilyDescriptor("pegasus_meta_cf".getBytes(), options)), handles), handles);
    }

    static List<Partition> split(List<Partition> table) throws Exception {
        for (Partition parent : List.copyOf(table)) {
            table.add(open(checkpoint(parent)));
        }
        return table;
    }

    static Path checkpoint(Partition p) throws Exception {
        p.db.flush(new FlushOptions().setWaitForFlush(true), p.families);
        Path dir = Files.createTempDirectory("splits").resolve("checkpoint");
        Checkpoint.create(p.db).createCheckpoint(dir.toString());
        return dir;
    }

    /** Sets every step-th row in the partition that owns it, or deletes it if the value is null. */
    static void write(List<Partition> table, int first, int step, String value) throws Exception {
        for (int i = first; i < ROWS; i += step) {
            byte[] name = ("k" + i).getBytes();
            byte[] key = i < 40 ? ByteBuffer.allocate(3 + name.length).putShort((short) name.length).put(name).put((byte) 's').array()
                : ByteBuffer.allocate(2 + name.length).putShort((short) 0).put(name).array();
            RocksDB owner = table.get((int) Long.remainderUnsigned(crc64(name), table.size())).db;
            if (value == null) {
                owner.delete(key);
            } else {
                owner.put(key, ByteBuffer.allocate(12 + value.length()).putInt(0).putLong(1700000000000000L << 8 | 2).put(value.getBytes()).array());
            }
        }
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

    static void backUp(String folder, List<Partition> table, int initialCount) throws Exception {
        add(folder + "/meta/app_metadata",
            "{\"partition_count\":%d,\"max_replica_count\":1,\"init_partition_count\":%d}".formatted(table.size(), initialCount).getBytes());
        for (int i = 0; i < table.size(); i++) {
            String checkpoint = folder + "/" + i + "/chkpt_127.0.0.1_34801/";
            List<String> listed = new ArrayList<>();
            for (Path file : Files.list(checkpoint(table.get(i))).sorted().toList()) {
                String name = file.getFileName().toString();
                if (name.startsWith("OPTIONS") || name.endsWith(".log")) {
                    continue;
                }
                byte[] data = Files.readAllBytes(file);
                add(checkpoint + name, data);
                listed.add("{\"name\":\"%s\",\"size\":%d,\"md5\":\"%s\"}"
                    .formatted(name, data.length, HexFormat.of().formatHex(MessageDigest.getInstance("MD5").digest(data))));
            }
            add(checkpoint + "backup_metadata", ("{\"files\":[" + String.join(",", listed) + "]}").getBytes());
            add(folder + "/" + i + "/current_checkpoint", "chkpt_127.0.0.1_34801".getBytes());
        }
    }

    static void add(String name, byte[] data) throws Exception {
        zip.putNextEntry(new ZipEntry(name));
        zip.write(data);
    }
}
