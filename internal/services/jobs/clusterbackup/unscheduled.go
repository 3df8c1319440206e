package clusterbackup

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
)

// operatorsTurn is how long a gap without a schedule waits. The commands that cause one ask for a backup,
// and a needless second one would never expire.
const operatorsTurn = time.Minute

type archiveID struct {
	url   string
	table int32
}

// standIns returns nameless schedules for the archives that have a gap, and no schedule, not even a paused
// one. Their backups are manual ones.
func (f *Firsts) standIns(now time.Time) (all []job.Schedule) {
	type target struct {
		url  string
		lock store.LockPeriod
	}
	noticed, due := map[archiveID]time.Time{}, map[target][]string{}
	for _, t := range f.Tables() {
		for i := range t.Streams {
			url, archives := strings.CutPrefix(t.Streams[i].Name, archive.StreamPrefix)
			if !archives || !slices.Contains(f.Interrupted(url), t.ID) || f.scheduled(url, t.Name) {
				continue
			}
			id, to := archiveID{url, t.ID}, target{url, archive.LockOf(t.Streams[i].Config)}
			if noticed[id] = cmp.Or(f.noticed[id], now); now.Sub(noticed[id]) >= operatorsTurn {
				due[to] = append(due[to], t.Name)
			}
		}
	}
	f.noticed = noticed
	for to, tables := range due {
		spec, _ := json.Marshal(create.Spec{To: to.url, Lock: to.lock, Tables: tables}) // it cannot fail
		all = append(all, job.Schedule{Kind: create.Kind, Spec: spec})
	}
	return all
}

func (f *Firsts) scheduled(url, table string) bool {
	return slices.ContainsFunc(f.Schedules(), func(s job.Schedule) bool {
		s.Paused = ""
		spec, is := runningSpec(&s)
		return is && spec.To == url && (spec.All || slices.Contains(spec.Tables, table))
	})
}
