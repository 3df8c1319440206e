package io.github.pegasuskv.spark.read;

import java.util.Map;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.catalyst.analysis.AnalysisContext;
import org.apache.spark.sql.catalyst.analysis.RelationTimeTravel;
import org.apache.spark.sql.catalyst.analysis.UnresolvedRelation;
import org.apache.spark.sql.catalyst.plans.logical.LogicalPlan;
import org.apache.spark.sql.catalyst.plans.logical.SubqueryAlias;
import org.apache.spark.sql.catalyst.plans.logical.View;
import org.apache.spark.sql.catalyst.rules.Rule;
import org.apache.spark.sql.execution.datasources.v2.DataSourceV2Relation;
import scala.collection.mutable.HashMap;
import scala.runtime.AbstractPartialFunction;

/**
 * Resolves Pegasus tables that a query names with options, before Spark does. Spark 4 would lose such options in three
 * ways: it gives every mention of a table the options of the first, it drops options on views, and it fixes the columns
 * without looking at them. Other tables are left to Spark.
 */
public final class QueryOptionsRule extends Rule<LogicalPlan> {
    /** The option by which Spark marks the target of a write. */
    private static final String WRITE_TARGET = "__required_write_privileges__";

    private final SparkSession spark;

    /** The rule for one session. */
    public QueryOptionsRule(SparkSession spark) {
        this.spark = spark;
    }

    @Override
    public LogicalPlan apply(LogicalPlan plan) {
        return plan.resolveOperatorsUp(new AbstractPartialFunction<LogicalPlan, LogicalPlan>() {
            @Override
            public boolean isDefinedAt(LogicalPlan node) {
                return withOptions(node) != null;
            }

            @Override
            @SuppressWarnings("unchecked") // B is a supertype of LogicalPlan
            public <A extends LogicalPlan, B> B applyOrElse(A node, scala.Function1<A, B> otherwise) {
                return isDefinedAt(node) ? (B) resolve(node) : otherwise.apply(node);
            }
        });
    }

    /** The table that a node names, if it is read with options; else null. */
    private static UnresolvedRelation withOptions(LogicalPlan node) {
        LogicalPlan named = node instanceof RelationTimeTravel ? ((RelationTimeTravel) node).relation() : node;
        if (!(named instanceof UnresolvedRelation)) {
            return null;
        }
        UnresolvedRelation table = (UnresolvedRelation) named;
        return table.isStreaming() || table.options().isEmpty() || table.options().containsKey(WRITE_TARGET) ? null : table;
    }

    private LogicalPlan resolve(LogicalPlan node) {
        LogicalPlan resolved = resolveAlone(node, AnalysisContext.get().relationCache());
        if (!(resolved instanceof SubqueryAlias) || !readsBackup(resolved)) {
            return node;
        }
        UnresolvedRelation named = withOptions(node);
        LogicalPlan inner = resolved;
        boolean isView = false;
        while (inner instanceof SubqueryAlias || inner instanceof View) {
            isView |= inner instanceof View;
            inner = inner.children().head();
        }
        if (!isBackup(inner)) {
            throw new IllegalArgumentException("view " + named.tableName() + " is a query, so options "
                + named.options().keySet() + " cannot reach its Pegasus table: set them where the view is defined");
        }
        DataSourceV2Relation relation = (DataSourceV2Relation) inner;
        BackupTable table = (BackupTable) relation.table();
        Map<String, String> options = isView ? table.ofView(relation.options(), named.options())
            : table.merge(named.options());
        if (!isView && BackupTable.schema(options).equals(relation.schema())) {
            return resolved;
        }
        LogicalPlan loaded = spark.read().format("pegasus").options(options).load().queryExecution().analyzed();
        return withTable(resolved, loaded);
    }

    /** Replaces the table below aliases and views. The views stay: a view of this query must know that it uses them. */
    private static LogicalPlan withTable(LogicalPlan plan, LogicalPlan table) {
        return isBackup(plan) ? table : plan.mapChildren(child -> withTable(child, table));
    }

    /** Resolves a name as Spark would here, but neither uses nor fills the query's cache, which ignores options. */
    private <K> LogicalPlan resolveAlone(LogicalPlan node, scala.collection.mutable.Map<K, LogicalPlan> cache) {
        HashMap<K, LogicalPlan> saved = new HashMap<>();
        saved.addAll(cache);
        cache.clear();
        try {
            return spark.sessionState().analyzer().ResolveRelations().apply(node);
        } finally {
            cache.clear();
            cache.addAll(saved);
        }
    }

    private static boolean readsBackup(LogicalPlan plan) {
        return plan.exists(node -> isBackup(node) || node.subqueries().exists(QueryOptionsRule::readsBackup));
    }

    private static boolean isBackup(LogicalPlan node) {
        return node instanceof DataSourceV2Relation && ((DataSourceV2Relation) node).table() instanceof BackupTable;
    }
}
