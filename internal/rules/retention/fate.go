package retention

import (
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Fate is what becomes of an object or a file of the log.
type Fate int

const (
	Stays Fate = iota
	Goes
	Orphan // it stays too, because whatever needs it may only have been moved
)

// FateOf is R6. recorded says that a removal or the end of a job has named the file.
func FateOf(needed, recorded bool) Fate {
	if needed {
		return Stays
	} else if recorded {
		return Goes
	}
	return Orphan
}

// OrphanWarnings describes the orphans in the folder at a URL, if there are any.
func OrphanWarnings(url string, bytes int64) []string {
	if bytes == 0 {
		return nil
	}
	return []string{fmt.Sprintf("files of %s stay, because neither a backup nor a recorded removal names them. If no manifest is missing, "+
		"delete them: pegasus backup gc --orphans %s", units.Bytes(uint64(bytes)), quote.Word(url))}
}

// Span is a range of time with both of its ends.
type Span struct{ From, To time.Time }

// FateOf applies R6 to a table's log that ends at some time. removed is the log of all tables that removed backups have kept.
func (h Horizon) FateOf(tableID int32, end time.Time, removed []Span) Fate {
	since, released := h.released[tableID]
	return FateOf(!end.Before(h.Of(tableID)), released && !end.Before(since) ||
		slices.ContainsFunc(removed, func(s Span) bool { return !end.Before(s.From) && !end.After(s.To) }))
}

// Passed reports whether only backups can still need the log of a span. Their removal names it again.
func (h Horizon) Passed(s Span) bool { return s.To.Before(h.otherwise) }
