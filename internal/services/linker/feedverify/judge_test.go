package feedverify

import (
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestJudge(t *testing.T) {
	const now, past, future = 100, 50, 150
	row := func(value string, expireTS uint32) *mutation.Value {
		return &mutation.Value{Data: []byte(value), ExpireTS: expireTS}
	}
	record := func(value string, expireTS uint32) *mutation.Value {
		return row(string(summaryOf([]byte(value))), expireTS)
	}
	tombstone := &mutation.Value{Timetag: hlc.NewTimetag(1, 1, true)}
	for name, c := range map[string]struct {
		record, row *mutation.Value
		want        finding
	}{
		"the same":                      {record("a", future), row("a", future), equal},
		"an empty value":                {record("", 0), row("", 0), equal},
		"deleted at both":               {row(summaryOfDelete, 0), nil, equal},
		"a linked table's tombstone":    {nil, tombstone, equal},
		"expired before the snapshot":   {nil, row("a", past), equal},
		"expired, and not swept yet":    {record("a", past), row("a", past), equal},
		"expired, and pruned":           {row(summaryOfDelete, 0), row("a", past), equal},
		"swept without a delete":        {record("a", past), nil, stale},
		"deleted without a record":      {record("a", 0), tombstone, stale},
		"replaced by an expired row":    {record("a", 0), row("a", past), otherExpiry},
		"overwritten":                   {record("a", 0), row("b", 0), otherValue},
		"written without a record":      {nil, row("a", 0), unpublished},
		"written again after a delete":  {row(summaryOfDelete, 0), row("", 0), deleted},
		"garbage for a row that's gone": {row(summaryOfUnreadable, 0), nil, unreadable},
	} {
		if got := judge(c.record, c.row, now); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestOnlyARunningFeedThatHasPassedTheTableDecides(t *testing.T) {
	for want, report := range map[string]admin.LinkReport{
		"":                        {Partition: 1, State: stream.StateRunning, ReachedMicros: 10},
		"the feed lags":           {Partition: 1, State: stream.StateRunning, ReachedMicros: 9},
		"the feed is backfilling": {Partition: 1, State: stream.StateBackfilling, ReachedMicros: 10},
		"the feed is unreported":  {Partition: 0, State: stream.StateRunning, ReachedMicros: 10},
	} {
		if got := pending(&admin.LinkSide{Reports: []admin.LinkReport{report}}, map[int]hlc.Timestamp{1: 10}); got != want {
			t.Errorf("%+v: %q, want %q", report, got, want)
		}
	}
}

func TestAMissingRecordProvesNothingAfterRetention(t *testing.T) {
	p := &partition{comparison: &comparison{}}
	p.Feed.Snapshot = true
	if why := p.excuse(unpublished); why != "" {
		t.Errorf("in a complete topic: %s", why)
	}
	if p.expired = true; p.excuse(unpublished) == "" || p.excuse(stale) != "" {
		t.Errorf("after retention: %q for a missing row, %q for a stale one", p.excuse(unpublished), p.excuse(stale))
	}
}
