package io.github.pegasuskv.spark.backup;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.util.Arrays;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** Records at the edges of blocks. RangesTest reads the engine's files, and has RocksDB read the appended records. */
class VersionLogTest {
    @Test
    void appendsAtEveryDistanceFromTheEndOfABlock() throws IOException {
        byte[] second = new byte[70_000];
        new Random(1).nextBytes(second);
        for (int length = 32_740; length < 32_780; length++) {
            byte[] first = Arrays.copyOf(second, length);
            byte[] file = VersionLog.append(VersionLog.append(new byte[0], first), second);
            assertArrayEquals(new byte[][] {first, second}, VersionLog.read(file).toArray());
            assertThrows(IOException.class, () -> VersionLog.read(Arrays.copyOf(file, 65_536)));
            file[40_000] ^= 1;
            assertThrows(IOException.class, () -> VersionLog.read(file));
        }
    }
}
