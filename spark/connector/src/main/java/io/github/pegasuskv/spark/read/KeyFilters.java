package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.List;
import java.util.Objects;
import java.util.function.Function;
import org.apache.spark.sql.sources.EqualNullSafe;
import org.apache.spark.sql.sources.EqualTo;
import org.apache.spark.sql.sources.Filter;
import org.apache.spark.sql.sources.GreaterThan;
import org.apache.spark.sql.sources.GreaterThanOrEqual;
import org.apache.spark.sql.sources.In;
import org.apache.spark.sql.sources.IsNotNull;
import org.apache.spark.sql.sources.LessThan;
import org.apache.spark.sql.sources.LessThanOrEqual;
import org.apache.spark.sql.sources.StringStartsWith;

/** Turns Spark's filters on keys and partitions into what is read. A filter is taken only if nothing is left of it for Spark to do. */
final class KeyFilters {
    private KeySelection selection;
    private BitSet partitions; // null = any
    private final List<Filter> taken = new ArrayList<>();

    KeyFilters(KeySelection selection) {
        this.selection = selection;
    }

    /** Takes what it can and returns the others. */
    Filter[] push(Filter[] filters) {
        List<Filter> left = new ArrayList<>();
        for (Filter f : filters) {
            (take(f) ? taken : left).add(f);
        }
        return left.toArray(new Filter[0]);
    }

    Filter[] taken() {
        return taken.toArray(new Filter[0]);
    }

    KeySelection selection() {
        return selection;
    }

    /** Whether a partition, of count, may have selected rows. */
    boolean wants(int partition, int count) {
        return selection.partitions(count).get(partition) && (partitions == null || partitions.get(partition));
    }

    private boolean take(Filter f) {
        if (f instanceof EqualTo) {
            return equal(((EqualTo) f).attribute(), ((EqualTo) f).value());
        }
        if (f instanceof EqualNullSafe) {
            return equal(((EqualNullSafe) f).attribute(), ((EqualNullSafe) f).value());
        }
        if (f instanceof In) {
            return in(((In) f).attribute(), ((In) f).values());
        }
        if (f instanceof IsNotNull) {
            return List.of("hash_key", "sort_key", "partition").contains(((IsNotNull) f).attribute());
        }
        if (f instanceof StringStartsWith) {
            return range(((StringStartsWith) f).attribute(), ((StringStartsWith) f).value(), Range::prefix);
        }
        return range(f);
    }

    private boolean equal(String column, Object value) {
        if (column.equals("sort_key")) {
            return range(column, value, Range::only);
        }
        return in(column, new Object[] {value});
    }

    private boolean in(String column, Object[] values) {
        if (Arrays.stream(values).anyMatch(Objects::isNull)) {
            return false; // the rules of null are Spark's
        }
        if (column.equals("hash_key")) {
            List<byte[]> keys = new ArrayList<>();
            for (Object v : values) {
                keys.add(bytes(v));
            }
            if (keys.contains(null)) {
                return false;
            }
            selection = selection.withHashKeys(keys);
            return true;
        }
        if (column.equals("partition")) {
            BitSet set = new BitSet();
            Arrays.stream(values).mapToInt(v -> (Integer) v).filter(v -> v >= 0).forEach(set::set);
            if (partitions != null) {
                set.and(partitions);
            }
            partitions = set;
            return true;
        }
        return false;
    }

    /**
     * The bytes of a literal, or null if they are not known. Spark orders strings by their UTF-8 bytes, as keys are
     * ordered. It has replaced invalid bytes in a literal with U+FFFD, so such a filter is left to Spark.
     */
    private static byte[] bytes(Object literal) {
        if (literal instanceof String && ((String) literal).indexOf('\uFFFD') < 0) {
            return ((String) literal).getBytes(StandardCharsets.UTF_8);
        }
        return literal instanceof byte[] ? (byte[]) literal : null;
    }

    private boolean range(Filter f) {
        if (f instanceof GreaterThan) {
            return range(((GreaterThan) f).attribute(), ((GreaterThan) f).value(), v -> new Range(Range.after(v), null));
        }
        if (f instanceof GreaterThanOrEqual) {
            return range(((GreaterThanOrEqual) f).attribute(), ((GreaterThanOrEqual) f).value(), v -> new Range(v, null));
        }
        if (f instanceof LessThan) {
            return range(((LessThan) f).attribute(), ((LessThan) f).value(), v -> new Range(new byte[0], v));
        }
        if (f instanceof LessThanOrEqual) {
            return range(((LessThanOrEqual) f).attribute(), ((LessThanOrEqual) f).value(), v -> new Range(new byte[0], Range.after(v)));
        }
        return false;
    }

    private boolean range(String column, Object value, Function<byte[], Range> toRange) {
        byte[] bytes = bytes(value);
        if (bytes == null) {
            return false;
        }
        if (column.equals("hash_key")) {
            selection = selection.withHashRange(toRange.apply(bytes));
            return true;
        }
        if (column.equals("sort_key")) {
            selection = selection.withSortRange(toRange.apply(bytes));
            return true;
        }
        return false;
    }
}
