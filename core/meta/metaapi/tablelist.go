package metaapi

import (
	"cmp"
	"maps"
	"slices"
)

// MergeTables returns all tables as of the reply, for a node that has these at this version. It
// returns false if the reply has no news of them, or builds on another version.
func (r *HeartbeatReply) MergeTables(version uint64, has map[int32]Table) ([]Table, bool) {
	if r.TablesBase == 0 || r.TablesBase != version {
		return r.Tables, r.TablesBase == 0 && r.TablesVersion != version && r.Tables != nil
	}
	all := make(map[int32]Table, len(has))
	maps.Copy(all, has)
	for _, t := range r.Tables {
		all[t.ID] = t
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Table) int { return cmp.Compare(a.ID, b.ID) }), true
}
