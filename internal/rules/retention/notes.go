package retention

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxOtherFolders bounds Notes.OtherFolders. The least recently named folder is forgotten first.
const maxOtherFolders = 1024

// Notes is what the control plane stores about backup folders, because a folder can lose any file of
// its own. Its lists and maps are replaced, never changed.
type Notes struct {
	// OtherFolders may need the cluster's keys, although the cluster does not write to them. Oldest first.
	OtherFolders []string `json:"other_folders,omitempty"`
	// Shown is by the folder's URL.
	Shown map[string]Shown `json:"shown_windows,omitempty"`
}

// Shown has the recovery windows that statuses have reported for a folder.
type Shown struct {
	Identity string          `json:"identity"`
	Tables   map[int32]Start `json:"tables"`
	Dropped  Lives           `json:"dropped,omitempty"`
	// Live has the tables with a window, and a recent time at which each existed. A table may be dropped, and lose
	// its files, between two statuses. Releases up to 0.4.0 ignore and drop it.
	Live Lives `json:"live,omitempty"`
	// Starts has the first backup of each of a table's ranges, in Unix microseconds. Releases up to 0.4.0 ignore and drop it.
	Starts map[int32][]int64 `json:"starts,omitempty"`
	// LogEnds is where a table's log has ended at each stop of its archive, in Unix microseconds.
	// Releases up to 0.4.0 ignore and drop it.
	LogEnds map[int32][]int64 `json:"log_ends,omitempty"`
	// Copied is only that of a mirror. Releases up to 0.4.0 would drop it, so it needs cluster version 5.
	Copied Copies `json:"copied,omitempty"`
}

// Equal reports whether two values have the same windows.
func (s Shown) Equal(o Shown) bool {
	same := func(a, b Copied) bool { return a.First == b.First && slices.Equal(a.Lacked, b.Lacked) }
	return maps.Equal(s.Tables, o.Tables) && maps.Equal(s.Dropped, o.Dropped) && maps.Equal(s.Live, o.Live) &&
		maps.EqualFunc(s.Starts, o.Starts, slices.Equal) && maps.EqualFunc(s.LogEnds, o.LogEnds, slices.Equal) && maps.EqualFunc(s.Copied, o.Copied, same)
}

// Lives has the tables that were dropped within a window, by id and time of creation. Only a table's own
// files may tell when it existed, so their loss would leave no trace.
type Lives map[string]Life

// LifeKey tells a table from others that have had its id.
func LifeKey(table int32, createdUnix int64) string { return fmt.Sprintf("%d/%d", table, createdUnix) }

// Extend notes that a table has existed at a time, in Unix microseconds.
func (l Lives) Extend(table int32, createdUnix int64, name string, at int64) {
	if key := LifeKey(table, createdUnix); at > l[key].End {
		l[key] = Life{Table: table, Name: name, End: at}
	}
}

// Life is in Unix microseconds.
type Life struct {
	Table int32  `json:"table"`
	Name  string `json:"name"`
	First int64  `json:"first_us"` // its oldest backup in the folder; 0 = none
	End   int64  `json:"end_us"`   // its last cut, or the end of its log
}

// Start is the beginning of a table's recovery window, with the Promise.Window of that time.
type Start struct {
	UnixMicro int64         `json:"unix_us"`
	Window    time.Duration `json:"window_ns"`
}

// Lost reports whether a window that now begins with a backup of some time lacks times that are still promised.
func (s Start) Lost(first, now time.Time, window time.Duration) bool {
	return s.Window > 0 && s.UnixMicro < first.UnixMicro() && now.Sub(first) < min(s.Window, window)
}

// OwedByMirror returns the start of a dropped table's window in a mirror of this folder that has yet to show one.
func (s Shown) OwedByMirror(key string, window time.Duration) Start {
	life := s.Dropped[key]
	if life.First != 0 {
		return Start{UnixMicro: life.First, Window: window}
	}
	return s.Tables[life.Table]
}

// AddOtherFolders records folders by their URLs.
func (n *Notes) AddOtherFolders(urls ...string) {
	all := slices.Clone(n.OtherFolders)
	for _, url := range urls {
		all = append(slices.DeleteFunc(all, func(o string) bool { return o == url }), url)
	}
	n.OtherFolders = all[max(0, len(all)-maxOtherFolders):]
}

// SameFolder reports whether two URLs name one folder, as far as their spelling shows.
func SameFolder(a, b string) bool { return strings.TrimRight(a, "/") == strings.TrimRight(b, "/") }

// ShownOf returns the windows of a folder, and what a mirror with its identity has had under any URL. Another
// URL passes on no windows: two folders that were made in one millisecond have the same identity.
func (n *Notes) ShownOf(url, identity string) (own Shown, seen []Copies) {
	for _, known := range slices.Sorted(maps.Keys(n.Shown)) {
		if shown := n.Shown[known]; shown.Identity == identity {
			seen = append(seen, shown.Copied)
			if known == url || SameFolder(known, url) && own.Identity == "" {
				own = shown
			}
		}
	}
	return own, seen
}

// SetShown replaces the windows of a folder.
func (n *Notes) SetShown(url string, shown Shown) {
	all := map[string]Shown{}
	maps.Copy(all, n.Shown)
	all[url] = shown
	if len(shown.Tables)+len(shown.Dropped)+len(shown.LogEnds)+len(shown.Copied) == 0 {
		delete(all, url)
	}
	n.Shown = all
}
