package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.format.Values;
import java.util.Locale;
import org.apache.spark.sql.types.DataType;
import org.apache.spark.sql.types.DataTypes;
import org.apache.spark.sql.types.Metadata;
import org.apache.spark.sql.types.StructField;
import org.apache.spark.sql.types.StructType;

/** The columns of a table's rows, in their order. */
enum RowColumn {
    HASH_KEY(DataTypes.BinaryType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return row.hashKey();
        }
    },
    SORT_KEY(DataTypes.BinaryType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return row.sortKey();
        }
    },
    /** Null for a tombstone. */
    VALUE(DataTypes.BinaryType, true) {
        @Override
        Object of(Rows row, Integer partition) {
            return Values.deleted(row.timetag()) ? null : row.data();
        }
    },
    /** When the row expires, null = never. */
    EXPIRE_TS(DataTypes.TimestampType, true) {
        @Override
        Object of(Rows row, Integer partition) {
            return row.expiry() == 0 ? null : (Object) Values.expiryMicros(row.expiry());
        }
    },
    TIMETAG(DataTypes.LongType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return row.timetag();
        }
    },
    WRITE_TIME(DataTypes.TimestampType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return Values.writeMicros(row.timetag());
        }
    },
    CLUSTER_ID(DataTypes.IntegerType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return Values.cluster(row.timetag());
        }
    },
    PARTITION(DataTypes.IntegerType, false) {
        @Override
        Object of(Rows row, Integer partition) {
            return partition;
        }
    };

    private final DataType type;
    private final boolean nullable;

    RowColumn(DataType type, boolean nullable) {
        this.type = type;
        this.nullable = nullable;
    }

    /** The column's value as Spark has it within. */
    abstract Object of(Rows row, Integer partition);

    StructField field(Text text) {
        DataType read = text.includes(this) ? DataTypes.StringType : type;
        return new StructField(name().toLowerCase(Locale.ROOT), read, nullable, Metadata.empty());
    }

    static StructType schema(Text text) {
        StructType schema = new StructType();
        for (RowColumn c : values()) {
            schema = schema.add(c.field(text));
        }
        return schema;
    }

    /** The columns of a part of the schema. */
    static RowColumn[] of(StructType schema) {
        RowColumn[] columns = new RowColumn[schema.size()];
        for (int i = 0; i < columns.length; i++) {
            columns[i] = valueOf(schema.apply(i).name().toUpperCase(Locale.ROOT));
        }
        return columns;
    }
}
