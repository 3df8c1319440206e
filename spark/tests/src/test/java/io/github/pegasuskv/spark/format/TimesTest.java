package io.github.pegasuskv.spark.format;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Instant;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The spellings of times. */
class TimesTest {
    private static final Instant TIME = Instant.parse("2026-12-25T06:59:00Z");

    private static Instant parse(String text) {
        return Times.parse("asOf", text, ZoneId.of("Europe/Berlin"), TIME.plusSeconds(7 * 86_400));
    }

    @Test
    void spellings() {
        for (String text : List.of("2026-12-25T06:59:00Z", "2026-12-25t06:59z", "2026-12-25 06:59:00+00:00",
                "2026-12-25 06:59:00+00", "2026-12-25 06:59:00+0000", "2026-12-25 06:59:00 UTC", "2026-12-25 06:59 utc",
                "2026-12-25 01:29 -0530", "2026-12-25 07:59:00 +0100 CET", "2026-12-25 15:59 Asia/Tokyo",
                "2026-12-25T07:59+01:00[Europe/Berlin]", "2026-12-25T07:59:00", " 2026-12-25 07:59 ", "1798181940",
                "1798181940000", "1798181940000000", "1798181940000000000", "7d", "1w ago", "6d23h60m", "168h")) {
            assertEquals(TIME, parse(text), text);
        }
        assertEquals(TIME.plusMillis(500), parse("1798181940.5"));
        assertEquals(TIME.plusNanos(123_456_000), parse("2026-12-25 06:59:00.123456Z"));
        assertEquals(Instant.parse("2026-12-24T23:00:00Z"), parse("2026-12-25"));
        assertEquals(TIME.plusSeconds(7 * 86_400), parse("now"));
    }

    @Test
    void errorsNameTheCause() {
        Map.of("2026-10-25 02:30", "occurs twice in Europe/Berlin: write 2026-10-25T02:30+02:00 or 2026-10-25T02:30+01:00",
            "2026-03-29 02:30", "does not occur in Europe/Berlin", "2026-02-30 10:00Z", "is not a time",
            "20261225", "is not a time", "20261225065919", "is not a time", "2026-12-25 06:59 CST", "is not a time",
            "2026-12-25 06:59 Mars/Olympus", "is not a time", "", "is not a time", "999999999999w", "is not a time")
            .forEach((text, want) -> {
                String got = assertThrows(IllegalArgumentException.class, () -> parse(text), text).getMessage();
                assertTrue(got.startsWith("option asOf: ") && got.contains(want), got);
            });
    }
}
