package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Hex;
import java.io.IOException;
import java.io.InputStream;
import java.io.Serializable;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.util.Arrays;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;

/** What opens the contents of encrypted backups. Tasks get it, and not the file that it was read from. */
public final class Key implements Serializable {
    private static final long serialVersionUID = 1;

    /** How contents are encrypted; the only way that is known. */
    static final String SCHEME = "AES256-GCM-HKDF-1MB";
    static final int BYTES = 32;

    private final String id;
    private final byte[] content;
    private final byte[] names;
    private final byte[] signs;

    /** Reads a key file: 64 hex digits. */
    static Key read(Path path, Configuration conf) throws IOException {
        String text;
        try (InputStream in = path.getFileSystem(conf).open(path)) {
            text = new String(in.readNBytes(1024), StandardCharsets.ISO_8859_1).trim();
        }
        if (!text.matches("[0-9a-fA-F]{64}")) {
            throw new IOException(path + ": a backup key must contain 64 hex digits and nothing else");
        }
        byte[] secret = new byte[BYTES];
        for (int i = 0; i < secret.length; i++) {
            secret[i] = (byte) Integer.parseInt(text.substring(2 * i, 2 * i + 2), 16);
        }
        return new Key(secret);
    }

    private Key(byte[] secret) {
        id = Hex.of(derive(secret, new byte[BYTES], "pegasus backup id", 4));
        content = derive(secret, new byte[BYTES], "pegasus backup content", BYTES);
        names = derive(secret, new byte[BYTES], "pegasus backup names", BYTES);
        signs = derive(secret, new byte[BYTES], "pegasus backup authentication", BYTES);
    }

    /** Names the key in manifests. */
    String id() {
        return id;
    }

    /** What the object of a content is named by, given the content's SHA-256 in hex. */
    String objectHash(String sha256) {
        return Hex.of(hmac(names, sha256.getBytes(StandardCharsets.US_ASCII)));
    }

    /** The plain content of what in yields; name is for errors. */
    InputStream open(InputStream in, String name) {
        return open(in, "", name);
    }

    /** The same for a ciphertext with associated data. */
    InputStream open(InputStream in, String associated, String name) {
        return new PlainStream(in, content, associated, name);
    }

    /** The MAC of a file in a cluster's folder, in hex. sha256 is that of the bytes that it covers. */
    String mac(String cluster, String name, String sha256) {
        return Hex.of(hmac(signs, (cluster + "\n" + name + "\n" + sha256).getBytes(StandardCharsets.UTF_8)));
    }

    /** HKDF-SHA256, for up to 32 bytes. */
    static byte[] derive(byte[] secret, byte[] salt, String info, int bytes) {
        byte[] block = Arrays.copyOf(info.getBytes(StandardCharsets.US_ASCII), info.length() + 1);
        block[info.length()] = 1;
        return Arrays.copyOf(hmac(hmac(salt, secret), block), bytes);
    }

    private static byte[] hmac(byte[] key, byte[] data) {
        try {
            Mac mac = Mac.getInstance("HmacSHA256");
            mac.init(new SecretKeySpec(key, "HmacSHA256"));
            return mac.doFinal(data);
        } catch (GeneralSecurityException e) {
            throw new IllegalStateException(e);
        }
    }
}
