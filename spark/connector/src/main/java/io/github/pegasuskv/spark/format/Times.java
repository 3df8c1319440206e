package io.github.pegasuskv.spark.format;

import java.math.BigDecimal;
import java.time.DateTimeException;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Parses the values of time options. docs/guides/spark.md lists the spellings. */
public final class Times {
    private static final String REGION = "[A-Za-z]+/[\\w/+-]+";
    /** Date, time of day, and either an offset, which overrules a zone name after it, or a zone name. */
    private static final Pattern CALENDAR = Pattern.compile(
        "(\\d{4}-\\d\\d-\\d\\d)(?:[T ](\\d\\d:\\d\\d(?::\\d\\d(?:\\.\\d{1,9})?)?)"
            + "(?: ?(Z|UTC|GMT|[+-]\\d\\d(?::?\\d\\d){0,2})(?: [A-Z]{3,5}|\\[[\\w/+-]+])?| (" + REGION + "))?)?",
        Pattern.CASE_INSENSITIVE);
    /** Other lengths are refused, so that 20261225 is not taken for a time in 1970. */
    private static final Pattern EPOCH = Pattern.compile("(\\d{10}(?:\\d{3}){0,3})(\\.\\d{1,9})?");
    private static final Pattern AGE_PART = Pattern.compile("(\\d{1,12}(?:\\.\\d{1,9})?)(ms|s|m|h|d|w)");
    private static final Pattern AGE = Pattern.compile("(?:" + AGE_PART + ")+( ago)?");
    private static final Map<String, Long> UNIT_MILLIS = Map.of(
        "ms", 1L, "s", 1_000L, "m", 60_000L, "h", 3_600_000L, "d", 86_400_000L, "w", 604_800_000L);

    private Times() {}

    /** Whether the text is the word "latest", whose meaning depends on the option. */
    public static boolean isLatest(String text) {
        return text != null && text.trim().equalsIgnoreCase("latest");
    }

    /** Whether the text is a date or time whose meaning depends on the default zone. */
    public static boolean isLocal(String text) {
        Matcher calendar = CALENDAR.matcher(text.trim());
        return calendar.matches() && calendar.group(3) == null && calendar.group(4) == null;
    }

    /** Parses a time. One without an offset is in zone, and an age counts back from now. Errors name the option. */
    public static Instant parse(String option, String text, ZoneId zone, Instant now) {
        String where = "option " + option + ": \"" + text + "\"";
        String trimmed = text.trim();
        try {
            Matcher calendar = CALENDAR.matcher(trimmed);
            if (calendar.matches()) {
                return calendar(where, calendar, calendar.group(4) == null ? zone : ZoneId.of(calendar.group(4)));
            }
            Matcher epoch = EPOCH.matcher(trimmed);
            if (epoch.matches()) {
                return epoch(epoch);
            }
            if (AGE.matcher(trimmed).matches() || trimmed.equalsIgnoreCase("now")) {
                return now.minusMillis(ageMillis(trimmed));
            }
        } catch (DateTimeException | ArithmeticException e) {
            throw new IllegalArgumentException(where + " is not a time: " + e.getMessage(), e);
        }
        throw new IllegalArgumentException(where + " is not a time: want one such as 2026-12-01T10:15:00Z or "
            + "\"2026-12-01 10:15\" (in " + zone + "), seconds since 1970, an age such as 7d, or latest");
    }

    private static Instant calendar(String where, Matcher parts, ZoneId zone) {
        LocalTime time = parts.group(2) == null ? LocalTime.MIDNIGHT : LocalTime.parse(parts.group(2));
        LocalDateTime local = LocalDate.parse(parts.group(1)).atTime(time);
        if (parts.group(3) != null) {
            return local.atZone(ZoneId.of(parts.group(3).toUpperCase(Locale.ROOT))).toInstant();
        }
        List<ZoneOffset> offsets = zone.getRules().getValidOffsets(local);
        if (offsets.isEmpty()) {
            throw new IllegalArgumentException(where + " does not occur in " + zone
                + ", where the clocks skip it: add an offset from UTC");
        }
        if (offsets.size() > 1) {
            throw new IllegalArgumentException(where + " occurs twice in " + zone + ": write "
                + local.atOffset(offsets.get(0)) + " or " + local.atOffset(offsets.get(1)));
        }
        return local.toInstant(offsets.get(0));
    }

    /** The number of digits tells seconds, milliseconds, microseconds and nanoseconds apart. */
    private static Instant epoch(Matcher parts) {
        int fractionDigits = parts.group(1).length() - 10;
        BigDecimal seconds = new BigDecimal(parts.group()).movePointLeft(fractionDigits);
        long nanos = seconds.remainder(BigDecimal.ONE).movePointRight(9).longValue();
        return Instant.ofEpochSecond(seconds.longValue(), nanos);
    }

    private static long ageMillis(String text) {
        BigDecimal millis = BigDecimal.ZERO;
        for (Matcher part = AGE_PART.matcher(text); part.find(); ) {
            BigDecimal unit = BigDecimal.valueOf(UNIT_MILLIS.get(part.group(2)));
            millis = millis.add(new BigDecimal(part.group(1)).multiply(unit));
        }
        return millis.toBigInteger().longValueExact();
    }
}
