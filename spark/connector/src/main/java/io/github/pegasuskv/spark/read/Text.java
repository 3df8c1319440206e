package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.format.Hex;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.util.Locale;
import org.apache.spark.unsafe.types.UTF8String;

/** The values of option strings: which binary columns are read as UTF-8 strings. */
enum Text {
    FALSE, KEYS, VALUES, TRUE;

    static Text parse(String option) {
        try {
            return valueOf(option.toUpperCase(Locale.ROOT));
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("option strings is \"" + option + "\": want true, false, keys or values", e);
        }
    }

    boolean includes(RowColumn column) {
        if (column == RowColumn.HASH_KEY || column == RowColumn.SORT_KEY) {
            return this == KEYS || this == TRUE;
        }
        return column == RowColumn.VALUE && (this == VALUES || this == TRUE);
    }

    /** Returns a column of a row. Invalid UTF-8 is an error, because Spark would replace those bytes on output. */
    Object read(RowColumn column, Rows row, Integer partition) {
        Object value = column.of(row, partition);
        if (value == null || !includes(column)) {
            return value;
        }
        byte[] bytes = (byte[]) value;
        if (!isUtf8(bytes)) {
            throw new IllegalArgumentException("column " + column.name().toLowerCase(Locale.ROOT)
                + " is not valid UTF-8 in the row with hash key X'" + Hex.of(row.hashKey()) + "' and sort key X'"
                + Hex.of(row.sortKey()) + "': set option strings to false"
                + (column == RowColumn.VALUE ? " or keys" : " or values") + " to read it as binary");
        }
        return UTF8String.fromBytes(bytes);
    }

    private static boolean isUtf8(byte[] bytes) {
        int ascii = 0;
        while (ascii < bytes.length && bytes[ascii] >= 0) {
            ascii++;
        }
        if (ascii == bytes.length) {
            return true;
        }
        try {
            StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes, ascii, bytes.length - ascii));
            return true;
        } catch (CharacterCodingException e) {
            return false;
        }
    }
}
