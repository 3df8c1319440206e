import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RMapCacheNative;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

/** Uses Redisson through two gateways. Its arguments are their addresses. It prints a line for each check. */
public final class RedissonChecks {
  private static final Duration SHORT = Duration.ofSeconds(2);
  private static final Duration LONG = Duration.ofHours(1);
  private static final Duration PATIENCE = Duration.ofMinutes(1);
  private static final long NO_EXPIRY = -1;

  private RedissonChecks() {}

  private interface Check {
    void run() throws InterruptedException;
  }

  public static void main(String[] args) throws InterruptedException {
    RedissonClient first = connect(args[0]);
    RedissonClient second = connect(args[1]);
    try {
      report("entries", () -> entriesExpireAlone(first, second));
      report("map", () -> mapExpiresApartFromEntries(first, second));
      report("lock", () -> refused(first, first.getLock("lock")));
      report("read lock", () -> refused(first, first.getReadWriteLock("lock-read").readLock()));
      report("write lock", () -> refused(first, first.getReadWriteLock("lock-write").writeLock()));
      report("fair lock", () -> refused(first, first.getFairLock("lock-fair")));
      report("spin lock", () -> refused(first, first.getSpinLock("lock-spin")));
      report("fenced lock", () -> refused(first, first.getFencedLock("lock-fenced")));
      report("group lock", () -> refused(first, first.getMultiLock("lock-group", List.<Object>of("a", "b"))));
      report("bucket", () -> bucketLocks(first, second));
    } finally {
      first.shutdown();
      second.shutdown();
    }
  }

  /** Only the timeout, which a busy machine can exceed, is not the default. */
  private static RedissonClient connect(String address) {
    var config = new Config();
    config.useSingleServer().setAddress("redis://" + address).setTimeout((int) PATIENCE.toMillis());
    return Redisson.create(config);
  }

  private static void report(String name, Check check) throws InterruptedException {
    try {
      check.run();
      System.out.println(name + ": ok");
    } catch (AssertionError | RedisException e) {
      System.out.println(name + ": " + e);
    }
  }

  private static void entriesExpireAlone(RedissonClient first, RedissonClient second) throws InterruptedException {
    RMapCacheNative<String, String> writer = first.getMapCacheNative("entries");
    RMapCacheNative<String, String> reader = second.getMapCacheNative("entries");
    writer.put("code", "123456", SHORT);
    writer.put("name", "Alice");
    writer.fastPut("token", "t", LONG);
    writer.put("kept", "k", LONG);
    equal(true, writer.clearExpire("kept"));
    awaitExpiry(reader, "code");
    equal(Map.of("name", "Alice", "token", "t", "kept", "k"), reader.readAllMap());
    equal(NO_EXPIRY, reader.remainTimeToLive("name"));
    equal(NO_EXPIRY, reader.remainTimeToLive("kept"));
    equal(NO_EXPIRY, reader.remainTimeToLive());
    about(LONG, reader.remainTimeToLive("token"));
  }

  private static void mapExpiresApartFromEntries(RedissonClient first, RedissonClient second) throws InterruptedException {
    RMapCacheNative<String, String> writer = first.getMapCacheNative("map");
    RMapCacheNative<String, String> reader = second.getMapCacheNative("map");
    writer.put("name", "Alice");
    writer.put("token", "t", LONG.multipliedBy(2));
    writer.put("code", "123456", SHORT);
    equal(true, writer.expire(LONG));
    awaitExpiry(reader, "code");
    about(LONG, reader.remainTimeToLive());
    equal(NO_EXPIRY, reader.remainTimeToLive("name"));
    equal(true, writer.clearExpire());
    about(LONG.multipliedBy(2), reader.remainTimeToLive("token"));
    equal(Map.of("name", "Alice", "token", "t"), reader.readAllMap());
  }

  /** No lock can be released, so none may be taken. */
  private static void refused(RedissonClient client, RLock lock) {
    try {
      throw new AssertionError("tryLock returned " + lock.tryLock());
    } catch (RedisException e) {
      if (!e.getMessage().startsWith("ERR the locks of Redisson are not supported") && !e.getMessage().startsWith("CROSSSLOT")) {
        throw e;
      }
    }
    equal(List.of(), client.getKeys().getKeysStream().filter(key -> key.contains("lock")).toList());
  }

  /** The refusal of a lock recommends this. */
  private static void bucketLocks(RedissonClient first, RedissonClient second) {
    equal(true, first.getBucket("bucket").setIfAbsent("first", LONG));
    equal(false, second.getBucket("bucket").setIfAbsent("second", LONG));
    equal(false, second.getBucket("bucket").compareAndSet("second", null));
    equal(true, first.getBucket("bucket").compareAndSet("first", null));
    equal(true, second.getBucket("bucket").setIfAbsent("second", LONG));
  }

  private static void awaitExpiry(Map<String, String> map, String key) throws InterruptedException {
    Instant limit = Instant.now().plus(PATIENCE);
    while (map.containsKey(key)) {
      if (Instant.now().isAfter(limit)) {
        throw new AssertionError(key + " has not expired");
      }
      Thread.sleep(Duration.ofMillis(50));
    }
  }

  private static void about(Duration want, long millis) {
    if (want.minusMillis(millis).abs().compareTo(PATIENCE.multipliedBy(5)) > 0) {
      throw new AssertionError(millis + " ms are left, want about " + want);
    }
  }

  private static void equal(Object want, Object got) {
    if (!Objects.equals(want, got)) {
      throw new AssertionError("got " + got + ", want " + want);
    }
  }
}
