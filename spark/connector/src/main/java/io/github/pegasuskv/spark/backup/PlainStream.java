package io.github.pegasuskv.spark.backup;

import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import javax.crypto.Cipher;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.SecretKeySpec;

/**
 * Decrypts Tink's streaming AEAD AES-GCM-HKDF with segments of 1 MiB. Java's own AES-GCM does the work: Tink would have to be packed into
 * the connector's jar, and another one may be on Spark's class path. The content has a header of 40 bytes (its length, a salt, the start of
 * all nonces), then segments, each with its tag; the first is shorter by the header. Only the last one's nonce ends with 1, so that nothing
 * can be cut off unseen.
 */
final class PlainStream extends InputStream {
    private static final int SEGMENT_BYTES = 1 << 20;
    private static final int NONCE_PREFIX_BYTES = 7;
    private static final int HEADER_BYTES = 1 + Key.BYTES + NONCE_PREFIX_BYTES;
    private static final int TAG_BITS = 128;

    private final InputStream in;
    private final byte[] key;
    private final String associated;
    private final String name;
    private SecretKeySpec own; // of this content, from its header
    private byte[] noncePrefix;
    private byte[] next; // a segment that was read and is not decrypted yet: whether it is the last shows when there is another
    private int number;
    private byte[] plain = new byte[0];
    private int at;

    PlainStream(InputStream in, byte[] key, String associated, String name) {
        this.in = in;
        this.associated = associated;
        this.key = key;
        this.name = name;
    }

    private void readHeader() throws IOException {
        byte[] header = in.readNBytes(HEADER_BYTES);
        if (header.length < HEADER_BYTES || header[0] != HEADER_BYTES) {
            throw new EOFException(name + ": the encryption header is missing: it is damaged");
        }
        ByteBuffer fields = ByteBuffer.wrap(header, 1, HEADER_BYTES - 1);
        byte[] salt = new byte[Key.BYTES];
        noncePrefix = new byte[NONCE_PREFIX_BYTES];
        fields.get(salt).get(noncePrefix);
        own = new SecretKeySpec(Key.derive(key, salt, associated, Key.BYTES), "AES");
        next = in.readNBytes(SEGMENT_BYTES - HEADER_BYTES);
    }

    /** Decrypts the next segment; false at the end. */
    private boolean advance() throws IOException {
        if (own == null) {
            readHeader();
        }
        if (next == null) {
            return false;
        }
        byte[] after = in.readNBytes(SEGMENT_BYTES);
        boolean last = after.length == 0;
        byte[] nonce = ByteBuffer.allocate(12).put(noncePrefix).putInt(number++).put((byte) (last ? 1 : 0)).array();
        if (next.length < TAG_BITS / 8) {
            throw new EOFException(name + ": it ends within a segment: it is damaged");
        }
        try {
            Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding");
            cipher.init(Cipher.DECRYPT_MODE, own, new GCMParameterSpec(TAG_BITS, nonce));
            plain = cipher.doFinal(next);
        } catch (GeneralSecurityException e) {
            throw new IOException(name + ": it cannot be decrypted: it is damaged", e);
        }
        at = 0;
        next = last ? null : after;
        return true;
    }

    @Override
    public int read(byte[] to, int offset, int length) throws IOException {
        while (at == plain.length) {
            if (!advance()) {
                return -1;
            }
        }
        int n = Math.min(length, plain.length - at);
        System.arraycopy(plain, at, to, offset, n);
        at += n;
        return n;
    }

    @Override
    public int read() throws IOException {
        byte[] one = new byte[1];
        return read(one, 0, 1) < 0 ? -1 : one[0] & 0xFF;
    }

    @Override
    public void close() throws IOException {
        in.close();
    }
}
