package io.github.pegasuskv.spark.backup;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import org.apache.hadoop.conf.Configuration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Encrypted contents, by the vectors of docs/formats/backup.md. */
class KeyTest {
    private static final String HELLO = "28548455c08e242ca9b21f8e59e4d6261dbd5d19e490ffa1fcf05906ca21d08b446483e7a623cf99e12a767fb28138ef"
        + "1cfcbb46dd96b21f88477682be";

    @Test
    void vectors(@TempDir Path folder) throws IOException {
        Path file = Files.writeString(folder.resolve("key"), "0123456789abcdef".repeat(4) + "\n");
        Key key = Key.read(new org.apache.hadoop.fs.Path(file.toUri()), new Configuration(false));
        assertEquals("1922ce11", key.id());
        byte[] content = new BigInteger(HELLO, 16).toByteArray();
        assertEquals("hello", new String(open(key, content), StandardCharsets.US_ASCII));
        for (int i = 0; i < content.length; i++) {
            byte[] changed = content.clone();
            changed[i] ^= 1;
            assertThrows(IOException.class, () -> open(key, changed));
            byte[] cut = Arrays.copyOf(content, i);
            assertThrows(IOException.class, () -> open(key, cut));
        }
    }

    private static byte[] open(Key key, byte[] content) throws IOException {
        return key.open(new ByteArrayInputStream(content), "a file").readAllBytes();
    }
}
