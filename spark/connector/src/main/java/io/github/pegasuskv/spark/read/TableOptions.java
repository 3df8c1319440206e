package io.github.pegasuskv.spark.read;

import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;

/** Combines the options of a table with those of a query. Results have lower-case names and no aliases. */
final class TableOptions {
    /** What a catalog of Spark's adds to the options of a table. */
    private static final Set<String> OF_CATALOGS = Set.of("provider", "location", "owner", "external", "comment",
        "is_managed_location", "paths", "serialization.format");
    /** Spark's own names for time travel. */
    private static final Map<String, String> ALIASES = Map.of("versionasof", "backup", "timestampasof", "asof");

    private TableOptions() {}

    /** Returns the read options among a table's properties. */
    static Map<String, String> ofTable(Map<String, String> properties) {
        Map<String, String> options = lowerCase(properties);
        if (options.containsKey("location")) {
            options.putIfAbsent("path", options.get("location"));
        }
        options.keySet().removeIf(name -> OF_CATALOGS.contains(name) || name.startsWith("option."));
        return checked(options);
    }

    /**
     * Returns the table's options, overridden by the query's. If the table was loaded with AS OF, the query may not
     * select another state.
     */
    static Map<String, String> merge(Map<String, String> properties, Map<String, String> query, boolean timeTravel) {
        Map<String, String> overrides = lowerCase(query);
        if (overrides.equals(lowerCase(properties))) { // load passes the same options twice
            return ofTable(properties);
        }
        if (timeTravel) { // Spark 4 has turned them into AS OF
            overrides.keySet().removeAll(ALIASES.keySet());
        }
        Map<String, String> options = ofTable(properties);
        if (selectsState(checked(overrides))) {
            if (timeTravel) {
                throw new IllegalArgumentException("options backup and asOf cannot be combined with AS OF: remove one");
            }
            options.remove("backup");
            options.remove("asof");
        }
        options.putAll(overrides);
        return options;
    }

    /** Whether the options name a backup or a time. */
    static boolean selectsState(Map<String, String> options) {
        return options.containsKey("backup") || options.containsKey("asof");
    }

    private static Map<String, String> checked(Map<String, String> options) {
        for (String name : options.keySet()) {
            if (!ReadRequest.KNOWN.contains(name)) {
                throw new IllegalArgumentException("unknown option " + name + ": want some of "
                    + new TreeSet<>(ReadRequest.KNOWN));
            }
        }
        ALIASES.forEach((alias, name) -> {
            if (options.containsKey(alias) && options.put(name, options.remove(alias)) != null) {
                throw new IllegalArgumentException("options " + alias + " and " + name + " exclude each other");
            }
        });
        return options;
    }

    private static Map<String, String> lowerCase(Map<String, String> options) {
        Map<String, String> lower = new TreeMap<>();
        options.forEach((name, value) -> lower.put(name.toLowerCase(Locale.ROOT), value));
        // Python passes None as null: such an option is absent.
        lower.entrySet().removeIf(e -> e.getValue() == null && ReadRequest.KNOWN.contains(e.getKey()));
        return lower;
    }
}
