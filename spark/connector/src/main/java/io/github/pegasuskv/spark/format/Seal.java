package io.github.pegasuskv.spark.format;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;

/** The end of a file that is a JSON object: a last field with the SHA-256 of all bytes before it. */
public final class Seal {
    private static final String START = ",\"sha256\":\"";
    private static final String END = "\"}\n";
    /** The length of the seal. */
    public static final int BYTES = START.length() + 64 + END.length();

    private Seal() {}

    /** An object that has fields, in UTF-8, with its seal. */
    public static byte[] add(byte[] object) {
        int end = object.length - 1;
        while (object[end - 1] == ' ' || object[end - 1] == '\n') { // before the closing brace
            end--;
        }
        ByteArrayOutputStream sealed = new ByteArrayOutputStream(end + BYTES);
        sealed.write(object, 0, end);
        sealed.writeBytes((START + sum(object, end) + END).getBytes(StandardCharsets.US_ASCII));
        return sealed.toByteArray();
    }

    /** The error says what is wrong with a file that does not end with its seal. */
    public static void check(byte[] data) throws IOException {
        int at = data.length - BYTES;
        String seal = at < 1 ? "" : new String(data, at, BYTES, StandardCharsets.ISO_8859_1);
        if (!seal.startsWith(START) || !seal.endsWith(END)) {
            throw new IOException("missing SHA-256 trailer: the file is truncated or was not written by Pegasus");
        }
        String want = seal.substring(START.length(), START.length() + 64);
        String got = sum(data, at);
        if (!got.equals(want)) {
            throw new IOException("its content has SHA-256 " + got + ", it says " + want + ": it was changed");
        }
    }

    private static String sum(byte[] data, int length) {
        MessageDigest sha = Digest.sha256();
        sha.update(data, 0, length);
        return Hex.of(sha.digest());
    }
}
