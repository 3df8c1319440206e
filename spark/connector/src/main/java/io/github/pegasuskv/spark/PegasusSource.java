package io.github.pegasuskv.spark;

import io.github.pegasuskv.spark.read.BackupTable;
import io.github.pegasuskv.spark.write.SetWriter;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.Map;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SQLContext;
import org.apache.spark.sql.SaveMode;
import org.apache.spark.sql.connector.catalog.Table;
import org.apache.spark.sql.connector.catalog.TableCatalog;
import org.apache.spark.sql.connector.catalog.TableProvider;
import org.apache.spark.sql.connector.expressions.Transform;
import org.apache.spark.sql.sources.BaseRelation;
import org.apache.spark.sql.sources.CreatableRelationProvider;
import org.apache.spark.sql.sources.DataSourceRegister;
import org.apache.spark.sql.sources.RelationProvider;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;
import scala.Tuple2;

/** The data source "pegasus": reads backups and writes bulk-load sets. docs/guides/spark.md says how. */
public final class PegasusSource implements TableProvider, RelationProvider, CreatableRelationProvider,
        DataSourceRegister {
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
        boolean inCatalog = properties.containsKey(TableCatalog.PROP_PROVIDER);
        return new BackupTable(properties, inCatalog ? BackupTable.Origin.CATALOG : BackupTable.Origin.LOAD);
    }

    /**
     * Refuses Spark's old read path, which Spark 3.5 takes for tables of the session catalog. That path caches a table
     * with the options of its first query, and would ignore those of later ones.
     */
    @Override
    public BaseRelation createRelation(SQLContext context, scala.collection.immutable.Map<String, String> options) {
        throw new UnsupportedOperationException("a table created with USING pegasus needs Spark 4 and its built-in session "
            + "catalog: use CREATE TEMPORARY VIEW, or set spark.sql.catalog.NAME=" + PegasusCatalog.class.getName()
            + " and spark.sql.catalog.NAME.path to the backup folder");
    }

    /** Writes a set. Spark comes here since the table has no capability to write in batches. */
    @Override
    public BaseRelation createRelation(SQLContext context, SaveMode mode, scala.collection.immutable.Map<String, String> options,
        Dataset<Row> data) {
        try {
            SetWriter.write(mode, toJava(options), data);
        } catch (IOException e) {
            throw new UncheckedIOException(e.getMessage(), e);
        }
        return new Written(context, data.schema());
    }

    /** Scala's own converters differ between 2.12 and 2.13, and one jar serves both. */
    static Map<String, String> toJava(scala.collection.immutable.Map<String, String> options) {
        Map<String, String> map = new HashMap<>();
        for (scala.collection.Iterator<Tuple2<String, String>> all = options.iterator(); all.hasNext(); ) {
            Tuple2<String, String> option = all.next();
            map.put(option._1(), option._2());
        }
        return map;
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
