package archive

import (
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// creationSlack is how many seconds the clocks of a table's creation and of a cut may disagree.
const creationSlack = 3

// Incarnation tells apart tables with one id: after a disk rollback, a cluster gives out ids again.
// Times are in seconds since 1970. The zero value matches every table.
type Incarnation struct {
	Created int64 // 0 = unknown, as in backups from before cluster version 3
	Seen    int64 // a time at which the table existed; 0 = now
}

// incarnationIn is that of a table in a backup.
func incarnationIn(m *manifest.Manifest, t *manifest.Table) Incarnation {
	return Incarnation{Created: t.CreatedUnix, Seen: m.ID.Time().Unix()}
}

// LiveIncarnation is that of a table in a cluster, by their creation times. A rebuilt control plane
// gives its tables its own, which says nothing.
func LiveIncarnation(cluster, table int64) Incarnation {
	if table <= cluster {
		return Incarnation{}
	}
	return Incarnation{Created: table}
}

// Is reports whether two tables with one id can be the same.
func (a Incarnation) Is(b Incarnation) bool {
	if a.Created != 0 && b.Created != 0 {
		return a.Created == b.Created
	}
	return !a.seenBefore(b.Created) && !b.seenBefore(a.Created)
}

func (a Incarnation) seenBefore(created int64) bool {
	return a.Seen != 0 && a.Seen < created-creationSlack
}

// SameTable reports whether two backups can be of one table, whatever its names.
func (b Backup) SameTable(o Backup) bool {
	return b.Table == o.Table && b.Incarnation.Is(o.Incarnation)
}

// ByTable groups backups, which must be oldest first, by their table. It keeps their order.
func ByTable(backups []Backup) (groups [][]Backup) {
	byID := map[int32][]int{} // indexes of groups
	for _, b := range backups {
		own := byID[b.Table]
		if i := slices.IndexFunc(own, func(g int) bool { return b.SameTable(groups[g][len(groups[g])-1]) }); i >= 0 {
			groups[own[i]] = append(groups[own[i]], b)
		} else {
			byID[b.Table], groups = append(own, len(groups)), append(groups, []Backup{b})
		}
	}
	return groups
}
