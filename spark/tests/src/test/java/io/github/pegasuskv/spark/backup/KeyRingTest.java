package io.github.pegasuskv.spark.backup;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Where key files are looked up when the default file system is not the driver's. */
class KeyRingTest {
    private static final String ID = "1922ce11";

    /** The default file system shows the folder remote as /keys. */
    private static Configuration cluster(Path remote) {
        Configuration conf = new Configuration();
        conf.set("fs.defaultFS", "viewfs://test/");
        conf.set("fs.viewfs.impl.disable.cache", "true");
        conf.set("fs.viewfs.mounttable.test.link./keys", remote.toUri().toString());
        return conf;
    }

    @Test
    void theDriverComesFirst(@TempDir Path local, @TempDir Path remote) throws IOException {
        Path file = Files.writeString(local.resolve("my key"), "0123456789abcdef".repeat(4));
        Files.copy(file, remote.resolve("stored"));
        String relative = Path.of("").toAbsolutePath().relativize(file).toString();
        String home = "~/" + Path.of(System.getProperty("user.home")).relativize(file);
        for (String name : List.of(file.toString(), "file://" + file, relative, home, "/keys/stored", "viewfs://test/keys/stored")) {
            assertEquals(ID, new KeyRing(name, cluster(remote)).get(ID, "a backup").id(), name);
        }
        Configuration conf = cluster(remote);
        conf.set("spark.hadoop.pegasus.keyFile", file.toString());
        assertEquals(ID, new KeyRing(null, conf).get(ID, "a backup").id());
    }

    @Test
    void theErrorListsThePlaces(@TempDir Path remote) {
        String message = assertThrows(IOException.class, () -> new KeyRing("/keys/none", cluster(remote)).get(ID, "a backup"))
            .getMessage();
        assertTrue(message.contains("[file:/keys/none, viewfs://test/keys/none]"), message);
    }
}
