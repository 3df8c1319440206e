package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.Hex;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;

/** The MAC of a manifest or of a segment's index, with the hash of what it covers. */
final class Signature {
    /** The first format of both that has one. */
    static final int FORMAT = 5;

    private static final int FIELD_BYTES = ",\"mac\":\"\"".length() + 64;

    private final String mac;
    private final String covered;

    private Signature(String mac, String covered) {
        this.mac = mac;
        this.covered = covered;
    }

    /** That of a JSON object whose field mac ends at an offset; null if its format has none. */
    static Signature of(int format, String keyId, String mac, byte[] data, int end) throws IOException {
        if (format < FORMAT && mac == null) {
            return null;
        }
        if (format < FORMAT || mac == null || keyId == null || keyId.isEmpty() || end < FIELD_BYTES) {
            throw new IOException("its authentication was altered");
        }
        MessageDigest sha = Digest.sha256();
        sha.update(data, 0, end - FIELD_BYTES);
        return new Signature(mac, Hex.of(sha.digest()));
    }

    /** Throws unless a key has signed the file of that name in a cluster's folder. */
    void check(Key key, String cluster, String name) throws IOException {
        byte[] want = key.mac(cluster, name, covered).getBytes(StandardCharsets.UTF_8);
        if (!MessageDigest.isEqual(want, mac.getBytes(StandardCharsets.UTF_8))) {
            throw new IOException(name + " fails authentication: it was altered, or put in the place of another file");
        }
    }
}
