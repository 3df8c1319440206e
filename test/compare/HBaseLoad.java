import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.SplittableRandom;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.LongStream;
import org.HdrHistogram.ConcurrentHistogram;
import org.HdrHistogram.Histogram;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.BufferedMutator;
import org.apache.hadoop.hbase.client.ColumnFamilyDescriptorBuilder;
import org.apache.hadoop.hbase.client.CompactionState;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Durability;
import org.apache.hadoop.hbase.client.Get;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.TableDescriptorBuilder;
import org.apache.hadoop.hbase.util.Bytes;

/**
 * Generates on HBase the load that dataset.go and package bench generate on Pegasus. It reads one
 * order per line, and answers each with a line of JSON. One process serves all orders, so that its
 * code stays compiled.
 *
 * <pre>
 * fill ROWS
 * run CLIENTS READ_PERCENT RATE MILLISECONDS SEED    (a rate of 0 is a closed loop)
 * </pre>
 */
public final class HBaseLoad {
  private static final TableName TABLE = TableName.valueOf("ycsb");
  private static final byte[] FAMILY = Bytes.toBytes("f");
  private static final byte[] COLUMN = Bytes.toBytes("s000000");
  private static final int REGIONS = 16;
  private static final int VALUE_BYTES = 1000;
  private static final int VALUE_BLOCK_BYTES = 1 << 20;
  /** The default of 64 KiB suits scans. Point reads are faster with small blocks. */
  private static final int BLOCK_BYTES = 8 << 10;
  private static final long MAX_MICROS = 600_000_000L;

  private static final double RANKS = 1e10;
  private static final double THETA = 0.99;
  private static final double ZETA = 26.46902820178302;
  private static final double ZETA2 = 1 + Math.pow(0.5, THETA);
  private static final double ETA = (1 - Math.pow(2 / RANKS, 1 - THETA)) / (1 - ZETA2 / ZETA);

  private final Connection connection;
  private final byte[] values = new byte[VALUE_BLOCK_BYTES + VALUE_BYTES];
  private long rows;

  private HBaseLoad(Connection connection) {
    this.connection = connection;
    new SplittableRandom(1).nextBytes(values);
  }

  public static void main(String[] args) throws Exception {
    try (Connection connection = ConnectionFactory.createConnection(HBaseConfiguration.create());
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
      HBaseLoad load = new HBaseLoad(connection);
      for (String line = orders.readLine(); line != null; line = orders.readLine()) {
        System.out.println(load.carryOut(line.split(" ")));
      }
    }
  }

  private String carryOut(String[] order) throws IOException, InterruptedException, ExecutionException {
    if (order[0].equals("fill")) {
      fill(Long.parseLong(order[1]));
      return "{}";
    }
    return new Run(Integer.parseInt(order[1]), Integer.parseInt(order[2]), Double.parseDouble(order[3]),
        Long.parseLong(order[4])).measure(Long.parseLong(order[5]));
  }

  private static long scramble(long number) {
    long n = (number ^ number >>> 30) * 0xbf58476d1ce4e5b9L;
    n = (n ^ n >>> 27) * 0x94d049bb133111ebL;
    return n ^ n >>> 31;
  }

  private static byte[] key(long id) {
    return Bytes.toBytes("user" + HexFormat.of().toHexDigits(id));
  }

  private long zipfRow(double u) {
    long rank = u * ZETA < 1 ? 0 : u * ZETA < ZETA2 ? 1 : (long) (RANKS * Math.pow(ETA * u - ETA + 1, 1 / (1 - THETA)));
    return Long.remainderUnsigned(scramble(rank), rows);
  }

  private Put put(byte[] key, SplittableRandom random) {
    int at = random.nextInt(VALUE_BLOCK_BYTES);
    return new Put(key).addColumn(FAMILY, COLUMN, Arrays.copyOfRange(values, at, at + VALUE_BYTES));
  }

  /** Creates the table, writes its rows without the WAL, flushes them and waits for compactions. */
  private void fill(long count) throws IOException, InterruptedException {
    rows = count;
    byte[][] splits = new byte[REGIONS - 1][];
    Arrays.setAll(splits, i -> Bytes.toBytes("user" + Integer.toHexString(i + 1)));
    try (Admin admin = connection.getAdmin()) {
      admin.createTable(TableDescriptorBuilder.newBuilder(TABLE)
          .setDurability(Durability.FSYNC_WAL)
          .setSplitEnabled(false)
          .setColumnFamily(ColumnFamilyDescriptorBuilder.newBuilder(FAMILY).setBlocksize(BLOCK_BYTES).build())
          .build(), splits);
      SplittableRandom random = new SplittableRandom(1);
      try (BufferedMutator mutator = connection.getBufferedMutator(TABLE)) {
        // In key order, because a small heap would otherwise flush tiny files, and rewrite them many times.
        for (long id : LongStream.range(0, rows).map(HBaseLoad::scramble).sorted().toArray()) {
          mutator.mutate(put(key(id), random).setDurability(Durability.SKIP_WAL));
        }
      }
      admin.flush(TABLE);
      for (int calm = 0; calm < 4; Thread.sleep(500)) {
        calm = admin.getCompactionState(TABLE) == CompactionState.NONE ? calm + 1 : 0;
      }
    }
  }

  /** One measurement. With a rate, latency counts from when an operation was due. */
  private final class Run {
    private final int clients;
    private final int readPercent;
    private final long everyNanos;
    private final long began;
    private final long ends;
    private final Histogram latency = new ConcurrentHistogram(MAX_MICROS, 3);
    private final LongAdder errors = new LongAdder();

    Run(int clients, int readPercent, double rate, long millis) {
      this.clients = clients;
      this.readPercent = readPercent;
      everyNanos = rate > 0 ? (long) (clients / rate * 1e9) : 0;
      began = System.nanoTime() + 500_000_000L; // all threads have started by then
      ends = began + millis * 1_000_000;
    }

    String measure(long seed) throws InterruptedException, ExecutionException {
      SplittableRandom seeds = new SplittableRandom(seed);
      List<Callable<Void>> loops = new ArrayList<>();
      for (int i = 0; i < clients; i++) {
        long first = began + everyNanos * i / clients;
        SplittableRandom random = seeds.split();
        loops.add(() -> loop(first, random));
      }
      ExecutorService threads = Executors.newFixedThreadPool(clients);
      try {
        for (Future<Void> loop : threads.invokeAll(loops)) {
          loop.get();
        }
      } finally {
        threads.shutdown();
      }
      return String.format(Locale.ROOT,
          "{\"seconds\":%f,\"ops\":%d,\"errors\":%d,\"p50_ms\":%f,\"p99_ms\":%f,\"p999_ms\":%f,\"max_ms\":%f}",
          (ends - began) / 1e9, latency.getTotalCount(), errors.sum(), millis(50), millis(99), millis(99.9), millis(100));
    }

    private double millis(double percentile) {
      return latency.getValueAtPercentile(percentile) / 1000.0;
    }

    private Void loop(long first, SplittableRandom random) throws IOException {
      try (Table table = connection.getTable(TABLE)) {
        for (long due = first; due < ends && System.nanoTime() < ends; ) {
          while (System.nanoTime() < due) {
            LockSupport.parkNanos(due - System.nanoTime());
          }
          boolean succeeded = operate(table, random);
          long now = System.nanoTime();
          if (!succeeded) {
            errors.increment();
          } else if (now < ends) {
            latency.recordValue(Math.min((now - due) / 1000, MAX_MICROS));
          }
          due = everyNanos > 0 ? due + everyNanos : now;
        }
      }
      return null;
    }

    /** Returns false if the operation failed, or a read did not find its row. */
    private boolean operate(Table table, SplittableRandom random) {
      byte[] key = key(scramble(zipfRow(random.nextDouble())));
      try {
        if (random.nextInt(100) < readPercent) {
          return !table.get(new Get(key).addColumn(FAMILY, COLUMN)).isEmpty();
        }
        table.put(put(key, random));
        return true;
      } catch (IOException e) {
        System.err.println("operation failed: " + e);
        return false;
      }
    }
  }
}
