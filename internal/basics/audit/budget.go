package audit

import (
	"maps"
	"net"
	"slices"
	"time"
)

// The bounds of U2, in lines per window. One source cannot use up the lines of the others, and one
// repeated request cannot use up those of its source.
const (
	window     = 10 * time.Second
	perRequest = 3
	perSource  = 100
	perWindow  = 500
	maxSources = 100 // that get a summary of their own
)

// otherSources is the From of the summary for all further sources.
const otherSources = "others"

// budget counts the bounded lines of one window. Its maps hold at most perWindow entries.
type budget struct {
	lines      int
	requests   map[request]int
	sources    map[string]int
	suppressed map[string]int
}

type request struct{ source, who, action, table, body, result string }

func (b *budget) admit(e *Entry, room bool) bool {
	if b.sources == nil {
		b.requests = map[request]int{}
		b.sources = map[string]int{}
		b.suppressed = map[string]int{}
	}
	source, _, _ := net.SplitHostPort(e.From)
	key := request{source, e.Who, e.Action, e.Table, e.Request, e.Result}
	if room && b.lines < perWindow && b.sources[source] < perSource && b.requests[key] < perRequest {
		b.lines++
		b.sources[source]++
		b.requests[key]++
		return true
	}
	if b.suppressed[source] == 0 && len(b.suppressed) >= maxSources {
		source = otherSources
	}
	b.suppressed[source]++
	return false
}

// reset starts the next window, and returns the summaries of this one.
func (b *budget) reset(now time.Time, node uint32) (summaries []Entry) {
	for _, source := range slices.Sorted(maps.Keys(b.suppressed)) {
		summaries = append(summaries, Entry{Time: now, Node: node, From: source, Result: Suppressed, Count: b.suppressed[source]})
	}
	*b = budget{}
	return summaries
}
