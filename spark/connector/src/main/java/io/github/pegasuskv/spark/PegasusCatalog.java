package io.github.pegasuskv.spark;

import io.github.pegasuskv.spark.backup.Backups;
import io.github.pegasuskv.spark.format.Values;
import io.github.pegasuskv.spark.read.BackupTable;
import io.github.pegasuskv.spark.read.BackupTable.Origin;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.catalyst.analysis.NoSuchNamespaceException;
import org.apache.spark.sql.catalyst.analysis.NoSuchTableException;
import org.apache.spark.sql.connector.catalog.Identifier;
import org.apache.spark.sql.connector.catalog.NamespaceChange;
import org.apache.spark.sql.connector.catalog.SupportsNamespaces;
import org.apache.spark.sql.connector.catalog.Table;
import org.apache.spark.sql.connector.catalog.TableCatalog;
import org.apache.spark.sql.connector.catalog.TableChange;
import org.apache.spark.sql.connector.expressions.Transform;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.sql.util.CaseInsensitiveStringMap;

/**
 * A read-only catalog of the tables in a backup folder, without namespaces. A version is a backup ID. The catalog's
 * options are the default read options of its tables.
 */
public final class PegasusCatalog implements TableCatalog, SupportsNamespaces {
    private final Map<String, List<String>> tablesByBackup = new HashMap<>(); // backups are immutable; guarded by this
    private String name;
    private CaseInsensitiveStringMap initial;

    @Override
    public void initialize(String catalog, CaseInsensitiveStringMap options) {
        name = catalog;
        initial = options;
        check(options);
    }

    /** The catalog's settings as they are now. Spark passes them only once, and would ignore a later SET. */
    private Map<String, String> defaults() {
        String prefix = "spark.sql.catalog." + name + ".";
        Map<String, String> settings = new HashMap<>();
        PegasusSource.toJava(SparkSession.active().conf().getAll()).forEach((key, value) -> {
            if (key.startsWith(prefix)) {
                settings.put(key.substring(prefix.length()), value);
            }
        });
        return check(settings.isEmpty() ? initial : new CaseInsensitiveStringMap(settings));
    }

    private Map<String, String> check(CaseInsensitiveStringMap options) {
        String prefix = "spark.sql.catalog." + name;
        if (!options.containsKey("path")) {
            throw new IllegalArgumentException(prefix + ".path is missing: set it to the backup folder");
        }
        if (options.containsKey("table")) {
            throw new IllegalArgumentException(prefix + ".table is not allowed: a query names its table");
        }
        try {
            return BackupTable.check(options);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException(prefix + ": " + e.getMessage(), e);
        }
    }

    @Override
    public String name() {
        return name;
    }

    @Override
    public Identifier[] listTables(String[] namespace) throws NoSuchNamespaceException {
        loadNamespaceMetadata(namespace);
        return tableNames(null).stream().map(table -> Identifier.of(namespace, table)).toArray(Identifier[]::new);
    }

    @Override
    public Table loadTable(Identifier table) throws NoSuchTableException {
        return new BackupTable(options(table), Origin.CATALOG);
    }

    @Override
    public Table loadTable(Identifier table, String version) throws NoSuchTableException {
        return timeTravel(table, "backup", version);
    }

    @Override
    public Table loadTable(Identifier table, long micros) throws NoSuchTableException {
        return timeTravel(table, "asof", Values.instant(micros).toString());
    }

    private Table timeTravel(Identifier table, String option, String value) throws NoSuchTableException {
        Map<String, String> options = options(table);
        options.remove("backup");
        options.remove("asof");
        options.put(option, value);
        return new BackupTable(options, Origin.TIME_TRAVEL);
    }

    private Map<String, String> options(Identifier table) throws NoSuchTableException {
        Set<String> names = table.namespace().length == 0 ? tableNames(table.name()) : new HashSet<>();
        boolean exact = names.contains(table.name())
            || Boolean.parseBoolean(SparkSession.active().conf().get("spark.sql.caseSensitive"));
        names.removeIf(n -> exact ? !n.equals(table.name()) : !n.equalsIgnoreCase(table.name()));
        if (names.isEmpty()) {
            throw new NoSuchTableException(table);
        }
        if (names.size() > 1) {
            throw new IllegalArgumentException("table " + table.name() + " of catalog " + name + " may be any of "
                + names + ": use the exact letter case");
        }
        Map<String, String> options = new HashMap<>(defaults());
        options.put("table", names.iterator().next());
        return options;
    }

    /** The tables of all backups, since each may have only some. Stops at the newest one with the wanted table. */
    private synchronized Set<String> tableNames(String wanted) {
        try {
            Backups backups = new Backups(defaults().get("path"), SparkSession.active().sessionState().newHadoopConf());
            List<String> ids = backups.ids();
            tablesByBackup.keySet().retainAll(new HashSet<>(ids));
            Set<String> names = new TreeSet<>();
            for (String id : ids) {
                if (!tablesByBackup.containsKey(id)) {
                    tablesByBackup.put(id, backups.tableNames(id));
                }
                names.addAll(tablesByBackup.get(id));
                if (wanted != null && names.contains(wanted)) {
                    break;
                }
            }
            return names;
        } catch (IOException e) {
            throw new UncheckedIOException("catalog " + name + ": " + e.getMessage(), e);
        }
    }

    @Override
    public String[][] listNamespaces() {
        return new String[0][];
    }

    @Override
    public String[][] listNamespaces(String[] namespace) throws NoSuchNamespaceException {
        loadNamespaceMetadata(namespace);
        return listNamespaces();
    }

    @Override
    public Map<String, String> loadNamespaceMetadata(String[] namespace) throws NoSuchNamespaceException {
        if (namespace.length > 0) {
            throw new NoSuchNamespaceException(namespace);
        }
        return Map.of();
    }

    @Override
    @SuppressWarnings("deprecation") // abstract in Spark 3.5, and its successors fall back to it
    public Table createTable(Identifier table, StructType schema, Transform[] partitions, Map<String, String> properties) {
        throw readOnly();
    }

    @Override
    public Table alterTable(Identifier table, TableChange... changes) {
        throw readOnly();
    }

    @Override
    public boolean dropTable(Identifier table) {
        throw readOnly();
    }

    @Override
    public void renameTable(Identifier from, Identifier to) {
        throw readOnly();
    }

    @Override
    public void createNamespace(String[] namespace, Map<String, String> metadata) {
        throw readOnly();
    }

    @Override
    public void alterNamespace(String[] namespace, NamespaceChange... changes) {
        throw readOnly();
    }

    @Override
    public boolean dropNamespace(String[] namespace, boolean cascade) {
        throw readOnly();
    }

    private UnsupportedOperationException readOnly() {
        return new UnsupportedOperationException("catalog " + name + " is read-only: to write a bulk-load dataset, use "
            + "write.format(\"pegasus\").save(folder)");
    }
}
