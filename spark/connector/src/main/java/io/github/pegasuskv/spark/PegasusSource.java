package io.github.pegasuskv.spark;

import io.github.pegasuskv.spark.read.BackupTable;
import io.github.pegasuskv.spark.write.SetWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Map;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SQLContext;
import org.apache.spark.sql.SaveMode;
import org.apache.spark.sql.connector.catalog.Table;
import org.apache.spark.sql.connector.catalog.TableProvider;
import org.apache.spark.sql.connector.expressions.Transform;
import org.apache.spark.sql.sources.BaseRelation;
import org.apache.spark.sql.sources.CreatableRelationProvider;
import org.apache.spark.sql.sources.DataSourceRegister;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;
import scala.jdk.javaapi.CollectionConverters;

/** The data source "pegasus": reads backups and writes bulk-load sets. docs/guides/spark.md says how. */
public final class PegasusSource implements TableProvider, CreatableRelationProvider, DataSourceRegister {
    @Override
    public String shortName() {
        return "pegasus";
    }

    @Override
    public StructType inferSchema(CaseInsensitiveStringMap options) {
        return BackupTable.schema(options);
    }

    @Override
    public Table getTable(StructType schema, Transform[] partitioning, Map<String, String> properties) {
        return new BackupTable(properties);
    }

    /** Writes a set. Spark comes here since the table has no capability to write in batches. */
    @Override
    public BaseRelation createRelation(SQLContext context, SaveMode mode, scala.collection.immutable.Map<String, String> options,
        Dataset<Row> data) {
        try {
            SetWriter.write(mode, CollectionConverters.asJava(options), data);
        } catch (IOException e) {
            throw new UncheckedIOException(e.getMessage(), e);
        }
        return new Written(context, data.schema());
    }

    /** What Spark wants to know of what was written. */
    private static final class Written extends BaseRelation {
        private final SQLContext context;
        private final StructType schema;

        Written(SQLContext context, StructType schema) {
            this.context = context;
            this.schema = schema;
        }

        @Override
        public SQLContext sqlContext() {
            return context;
        }

        @Override
        public StructType schema() {
            return schema;
        }
    }
}
