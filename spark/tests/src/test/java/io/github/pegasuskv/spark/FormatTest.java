package io.github.pegasuskv.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Keys;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** The bytes, against what the server's code makes of them. */
class FormatTest {
    private static byte[] unhex(String text) {
        byte[] data = new byte[text.length() / 2];
        for (int i = 0; i < data.length; i++) {
            data[i] = (byte) Integer.parseInt(text.substring(2 * i, 2 * i + 2), 16);
        }
        return data;
    }

    @Test
    void hashesAreThoseOfTheServer() {
        for (Map.Entry<String, JsonNode> v : Stage.EXPECTED.get("hashes").properties()) {
            byte[] data = unhex(v.getKey());
            assertEquals(v.getValue().asText(), String.format("%016x", Keys.hash(data, 0, data.length)), v.getKey());
        }
    }

    /** The vectors of docs/formats/digest.md. */
    @Test
    void digests() {
        byte[] bytes = new byte[256];
        for (int i = 0; i < bytes.length; i++) {
            bytes[i] = (byte) i;
        }
        Digest full = new Digest(false);
        Digest content = new Digest(true);
        for (Digest d : List.of(full, content)) {
            add(d, "user1", "name", 0, 1700000000000000L << 8 | 1 << 1, "Ada".getBytes(StandardCharsets.UTF_8));
            add(d, "user1", "", 0, 1700000000000001L << 8 | 1 << 1, new byte[0]);
            add(d, "", "only-sort", 0, 1L << 8 | 2 << 1, "x".getBytes(StandardCharsets.UTF_8));
            add(d, "user2", "session", 500000000, 1700000000000002L << 8 | 3 << 1, bytes);
            byte[] key = Keys.encode(new byte[] {-1, -2}, new byte[] {0});
            d.add(key, key.length, 0, 0, "bulk".getBytes(StandardCharsets.UTF_8), 0, 4);
        }
        assertEquals("ed3a4e7bb2581a2a68cc663725e29d02 rows=5 bytes=302", full.toString());
        assertEquals("ed3a4e7bb2581a277938a4dfea843bd4 rows=5 bytes=302", content.toString());
    }

    private static void add(Digest d, String hashKey, String sortKey, long expiry, long timetag, byte[] data) {
        byte[] key = Keys.encode(hashKey.getBytes(StandardCharsets.UTF_8), sortKey.getBytes(StandardCharsets.UTF_8));
        d.add(key, key.length, expiry, timetag, data, 0, data.length);
    }

    /** Whatever is selected, leaping from key to key finds the same rows as looking at each of them. */
    @Test
    void selectionsLeapOverNothing() {
        List<byte[]> strings = new ArrayList<>(); // all of up to three of these bytes
        byte[] alphabet = {0, 1, -1};
        strings.add(new byte[0]);
        for (int from = 0; strings.size() < 40; from++) {
            for (byte b : alphabet) {
                byte[] longer = Arrays.copyOf(strings.get(from), strings.get(from).length + 1);
                longer[longer.length - 1] = b;
                strings.add(longer);
            }
        }
        List<byte[]> keys = new ArrayList<>();
        strings.forEach(h -> strings.subList(0, 13).forEach(s -> keys.add(Keys.encode(h, s))));
        keys.sort(Arrays::compareUnsigned);
        Random random = new Random(1);
        for (int round = 0; round < (System.getenv("PEGASUS_SOAK") == null ? 60 : 600); round++) {
            KeySelection selection = KeySelection.ALL;
            if (random.nextBoolean()) {
                selection = selection.withHashRange(range(random, strings));
            }
            if (random.nextBoolean()) {
                selection = selection.withSortRange(range(random, strings));
            }
            if (random.nextInt(3) == 0) {
                selection = selection.withHashKeys(List.of(any(random, strings), any(random, strings), any(random, strings)));
            }
            if (random.nextInt(3) == 0) {
                selection = selection.within(new Range(any(random, keys), any(random, keys)));
            }
            check(selection, keys);
        }
    }

    private static void check(KeySelection selection, List<byte[]> keys) {
        for (byte[] from : keys) {
            byte[] next = selection.next(from, from.length);
            int at = Collections.binarySearch(keys, from, Arrays::compareUnsigned);
            int to = next == null ? keys.size() : Collections.binarySearch(keys, next, Arrays::compareUnsigned);
            for (byte[] key : keys.subList(at, to < 0 ? -to - 1 : to)) {
                assertFalse(selection.matches(key, key.length), () -> selection + " leaps over a key");
            }
        }
    }

    private static Range range(Random random, List<byte[]> strings) {
        byte[] upper = random.nextInt(4) == 0 ? null : any(random, strings);
        return random.nextInt(4) == 0 ? Range.prefix(any(random, strings)) : new Range(any(random, strings), upper);
    }

    private static byte[] any(Random random, List<byte[]> strings) {
        return strings.get(random.nextInt(strings.size()));
    }
}
