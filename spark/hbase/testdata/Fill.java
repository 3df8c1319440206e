import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.ArrayBackedTag;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.KeyValue;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.TagType;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Delete;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.client.SnapshotType;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.io.compress.Compression;
import org.apache.hadoop.hbase.io.encoding.DataBlockEncoding;
import org.apache.hadoop.hbase.util.Bytes;

/** Creates the table of hbase_test.go, and runs the commands on its standard input. Rows, qualifiers and values are in hex. */
public final class Fill {
    private static final TableName NAME = TableName.valueOf("users");

    private Fill() {}

    public static void main(String[] args) throws IOException {
        Configuration conf = HBaseConfiguration.create();
        conf.set("hbase.client.rpc.codec", "org.apache.hadoop.hbase.codec.KeyValueCodecWithTags"); // for the command acl
        try (Connection connection = ConnectionFactory.createConnection(conf); Admin admin = connection.getAdmin()) {
            admin.createTable(TableDescriptorBuilder.newBuilder(NAME).setColumnFamilies(List.of(
                family("plain").setCompressionType(Compression.Algorithm.SNAPPY).setDataBlockEncoding(DataBlockEncoding.FAST_DIFF).build(),
                family("day").setTimeToLive(86_400).build(),
                family("kept").setTimeToLive(86_400).setMinVersions(1).build(),
                family("mob").setMobEnabled(true).setMobThreshold(100).build())).build(),
                new byte[][] {{0x40}, {(byte) 0x80}, {(byte) 0xC0}});
            try (Table table = connection.getTable(NAME)) {
                BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
                for (String line = in.readLine(); line != null; line = in.readLine()) {
                    run(admin, table, line.split(" ", -1));
                }
            }
        }
    }

    private static ColumnFamilyDescriptorBuilder family(String name) {
        return ColumnFamilyDescriptorBuilder.newBuilder(Bytes.toBytes(name)).setMaxVersions(10);
    }

    private static void run(Admin admin, Table table, String[] w) throws IOException {
        switch (w[0]) {
            case "put" -> { // row, family, qualifier, timestamp, value, TTL in milliseconds or 0
                Put put = new Put(hex(w[1])).addColumn(Bytes.toBytes(w[2]), hex(w[3]), Long.parseLong(w[4]), hex(w[5]));
                table.put(w[6].equals("0") ? put : put.setTTL(Long.parseLong(w[6])));
            }
            case "acl" -> { // only a list of puts is sent with its tags
                KeyValue cell = new KeyValue(hex(w[1]), Bytes.toBytes(w[2]), hex(w[3]), Long.parseLong(w[4]), hex(w[5]),
                    List.of(new ArrayBackedTag(TagType.ACL_TAG_TYPE, "alice")));
                table.put(List.of(new Put(hex(w[1])).add(cell)));
            }
            case "delete-version" -> table.delete(new Delete(hex(w[1])).addColumn(Bytes.toBytes(w[2]), hex(w[3]), Long.parseLong(w[4])));
            case "delete-column" -> table.delete(new Delete(hex(w[1])).addColumns(Bytes.toBytes(w[2]), hex(w[3])));
            case "delete-family" -> table.delete(new Delete(hex(w[1])).addFamily(Bytes.toBytes(w[2])));
            case "delete-row" -> table.delete(new Delete(hex(w[1])));
            case "flush" -> admin.flush(NAME);
            case "disable" -> admin.disableTable(NAME);
            case "enable" -> admin.enableTable(NAME);
            case "read-only" -> admin.modifyTable(TableDescriptorBuilder.newBuilder(table.getDescriptor()).setReadOnly(true).build());
            case "refused-put" -> {
                try {
                    table.put(new Put(hex("00")).addColumn(Bytes.toBytes("plain"), hex(""), hex("")));
                    throw new IllegalStateException("the table accepts writes");
                } catch (IOException e) {
                    if (!e.getMessage().contains("read only")) {
                        throw e;
                    }
                }
            }
            case "snapshot" -> admin.snapshot(w[1], NAME, SnapshotType.valueOf(w[2]));
            case "count" -> {
                long rows = 0;
                long cells = 0;
                try (ResultScanner scanner = table.getScanner(new Scan())) {
                    for (Result row : scanner) {
                        rows++;
                        cells += row.size();
                    }
                }
                System.out.println("counted " + rows + " rows and " + cells + " cells");
            }
            default -> throw new IllegalArgumentException("unknown command " + w[0]);
        }
    }

    private static byte[] hex(String text) {
        return HexFormat.of().parseHex(text);
    }
}
