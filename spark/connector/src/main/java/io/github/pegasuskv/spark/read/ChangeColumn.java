package io.github.pegasuskv.spark.read;

import java.util.Locale;
import org.apache.spark.sql.types.DataTypes;
import org.apache.spark.sql.types.Metadata;
import org.apache.spark.sql.types.StructField;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.unsafe.types.UTF8String;

/** The columns of changes: what happened to a key, its row now (null after a delete), and its row before (null before an insert). */
enum ChangeColumn {
    CHANGE(null, false),
    HASH_KEY(RowColumn.HASH_KEY, false),
    SORT_KEY(RowColumn.SORT_KEY, false),
    VALUE(RowColumn.VALUE, false),
    EXPIRE_TS(RowColumn.EXPIRE_TS, false),
    TIMETAG(RowColumn.TIMETAG, false),
    WRITE_TIME(RowColumn.WRITE_TIME, false),
    CLUSTER_ID(RowColumn.CLUSTER_ID, false),
    OLD_VALUE(RowColumn.VALUE, true),
    OLD_EXPIRE_TS(RowColumn.EXPIRE_TS, true),
    OLD_TIMETAG(RowColumn.TIMETAG, true);

    static final UTF8String INSERT = UTF8String.fromString("insert");
    static final UTF8String UPDATE = UTF8String.fromString("update");
    static final UTF8String DELETE = UTF8String.fromString("delete");

    private final RowColumn column;
    private final boolean old;

    ChangeColumn(RowColumn column, boolean old) {
        this.column = column;
        this.old = old;
    }

    /** The column's value; before and after are null where there is no row. */
    Object of(MergedRows before, MergedRows after, Text text) {
        if (this == CHANGE) {
            return before == null ? INSERT : after == null ? DELETE : UPDATE;
        }
        boolean isKey = this == HASH_KEY || this == SORT_KEY;
        MergedRows side = old || isKey && after == null ? before : after;
        return side == null ? null : text.read(column, side.row(), null);
    }

    private StructField field(Text text) {
        String name = name().toLowerCase(Locale.ROOT);
        boolean always = this == CHANGE || this == HASH_KEY || this == SORT_KEY;
        return new StructField(name, this == CHANGE ? DataTypes.StringType : column.field(text).dataType(), !always, Metadata.empty());
    }

    static StructType schema(Text text) {
        StructType schema = new StructType();
        for (ChangeColumn c : values()) {
            schema = schema.add(c.field(text));
        }
        return schema;
    }

    static ChangeColumn[] of(StructType schema) {
        ChangeColumn[] columns = new ChangeColumn[schema.size()];
        for (int i = 0; i < columns.length; i++) {
            columns[i] = valueOf(schema.apply(i).name().toUpperCase(Locale.ROOT));
        }
        return columns;
    }
}
