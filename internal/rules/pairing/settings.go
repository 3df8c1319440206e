package pairing

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Backup schedules and feeds run at both clusters, each with its own folder or topic. So a takeover has
// nothing to start, and a cluster that returns cannot write into the other's.

// The prefixes of the names in State.Settings.
const (
	SchedulePrefix = "schedule "
	feedPrefix     = "feed "
)

// appliedSetting identifies the admin.CatalogSetting that a schedule or feed here was made from. Key tells a feed from an
// earlier one with its name, which must be removed first.
type appliedSetting struct {
	Key  string `json:"key,omitempty"`
	Hash string `json:"hash"`
}

func appliedOf(v admin.CatalogSetting) appliedSetting { return appliedSetting{v.Key, Hash(v.Value)} }

// putSetting puts a schedule or feed of this cluster into the catalog.
func (s *State) putSetting(name string, value json.RawMessage) {
	v := admin.CatalogSetting{Value: value}
	if strings.HasPrefix(name, feedPrefix) {
		v.Key = cmp.Or(s.Settings[name].Key, fmt.Sprintf("%s-%d", s.Site, s.Revision))
	}
	s.Settings[name], s.AppliedSettings[name] = v, appliedOf(v)
}

// followsCatalog reports whether the schedule or feed with a name here is the catalog's, and not this cluster's own.
func (s *State) followsCatalog(name string) bool { _, is := s.AppliedSettings[name]; return is }

func (s *State) deleteSetting(name string) {
	delete(s.Settings, name)
	delete(s.AppliedSettings, name)
}

// localSettings returns the values that this cluster's schedules and feeds would have in a pair's catalog.
func (s *Site) localSettings(pair *admin.PairPart) map[string]json.RawMessage {
	all := map[string]json.RawMessage{}
	for name, c := range s.Schedules {
		if shared := shareSchedule(pair, c); shared != nil {
			all[SchedulePrefix+name] = encode(shared)
		}
	}
	for name, feed := range s.Feeds {
		feed.Snapshot = false // a resync sets it at one cluster, and Spec has the operator's choice
		if pair.Covers(feed.Table) {
			all[feedPrefix+name] = encode(feed)
		}
	}
	return all
}

// sharedSchedule is a schedule without what belongs to one site.
type sharedSchedule struct {
	Kind   string `json:"kind"`
	Cron   string `json:"cron"`
	Paused string `json:"paused,omitempty"`
	Spec   spec   `json:"spec"`
	Folder string `json:"folder"` // the key of the spec that has the storage URL
}

// spec is that of a backup or a restore test.
type spec map[string]json.RawMessage

// folderKeys has the key of the storage URL, by the kinds of job whose schedules are shared.
var folderKeys = map[string]string{"backup": "to", "rehearsal": "from"}

// localKeys are the keys of a spec that belong to one site.
var localKeys = []string{"to", "from", "bytes_per_second", "replicas"}

// decode returns the zero value for anything but a T. Jobs check their specs.
func decode[T any](raw json.RawMessage) (v T) {
	_ = json.Unmarshal(raw, &v)
	return v
}

// shareSchedule returns the part of a schedule that the catalog has: without its folder, its limits and the tables
// outside the pair. It returns nil if the schedule's kind is not shared, or it names only tables outside the pair.
func shareSchedule(pair *admin.PairPart, c *job.Schedule) *sharedSchedule {
	shared := &sharedSchedule{Kind: c.Kind, Cron: c.Cron, Paused: c.Paused, Spec: decode[spec](c.Spec), Folder: folderKeys[c.Kind]}
	named := decode[[]string](shared.Spec["tables"])
	covered := filter(named, pair.Covers)
	if shared.Folder == "" || len(named) > 0 && len(covered) == 0 {
		return nil
	}
	slices.Sort(covered)
	if len(covered) > 0 {
		shared.Spec["tables"] = encode(covered)
	}
	for _, key := range localKeys {
		delete(shared.Spec, key)
	}
	return shared
}

// localSchedule completes a schedule of the catalog with what belongs to this site: its folder, its limits, and its
// tables outside the pair.
func (s *Site) localSchedule(name string, shared sharedSchedule) (*job.Schedule, error) {
	if folderKeys[shared.Kind] == "" {
		return nil, fmt.Errorf("this release shares no schedules of kind %q: upgrade this cluster", shared.Kind)
	}
	own, next := spec{}, spec(cloneMap(shared.Spec))
	if old := s.Schedules[name]; old != nil && old.Kind == shared.Kind {
		own = decode[spec](old.Spec)
	}
	for _, key := range localKeys {
		delete(next, key)
		if own[key] != nil {
			next[key] = own[key]
		}
	}
	if tables := decode[[]string](next["tables"]); len(tables) > 0 { // an empty list means all tables
		excluded := filter(decode[[]string](own["tables"]), func(table string) bool { return !s.Covers(table) })
		next["tables"] = encode(append(tables, excluded...))
	}
	folder := decode[string](next[shared.Folder])
	// A restore test defaults to the folder of the backup schedule that it tests.
	if tested := s.Schedules[decode[string](next["schedule"])]; folder == "" && tested != nil {
		folder = decode[string](decode[spec](tested.Spec)["to"])
	}
	if folder = cmp.Or(folder, s.BackupTo); folder == "" {
		return nil, fmt.Errorf("it has no backup folder: repeat pegasus site pair with --backup-to %s=URL", s.Site)
	}
	next[shared.Folder] = encode(folder)
	return &job.Schedule{Name: name, Kind: shared.Kind, Cron: shared.Cron, Paused: shared.Paused, Spec: encode(next)}, nil
}

// removalSteps removes the schedules and feeds that the catalog no longer has.
func (s *Site) removalSteps() (steps []Step) {
	for _, name := range sortedKeys(s.AppliedSettings) {
		if v, wanted := s.Settings[name]; wanted && v.Key == s.AppliedSettings[name].Key {
			continue
		}
		steps = append(steps, Step{Name: "remove " + name, Run: func(c Cluster, next *State) error {
			delete(next.AppliedSettings, name)
			if feed, is := strings.CutPrefix(name, feedPrefix); is {
				c.RemoveFeed(feed)
			} else {
				c.RemoveSchedule(strings.TrimPrefix(name, SchedulePrefix))
			}
			return nil
		}})
	}
	return steps
}

// settingSteps returns a step for each schedule or feed of the catalog that is missing or outdated here.
func (s *Site) settingSteps() (steps []Step) {
	for _, name := range sortedKeys(s.Settings) {
		v := s.Settings[name]
		old, had := s.AppliedSettings[name]
		awaitsRemoval := had && old.Key != v.Key // see removalSteps
		if old == appliedOf(v) || awaitsRemoval {
			continue
		}
		schedule, isSchedule := strings.CutPrefix(name, SchedulePrefix)
		steps = append(steps, Step{Name: "run " + name, NeedsFolderTest: isSchedule, Run: func(c Cluster, next *State) error {
			if exists := s.Schedules[schedule] != nil || s.Feeds[strings.TrimPrefix(name, feedPrefix)].Name != ""; exists && !s.followsCatalog(name) {
				return fmt.Errorf("it has a %s of its own: remove that, or give it another name", name)
			}
			next.AppliedSettings[name] = appliedOf(v)
			if !isSchedule {
				return s.putFeed(c, decode[admin.FeedPart](v.Value))
			}
			local, err := s.localSchedule(schedule, decode[sharedSchedule](v.Value))
			if err != nil {
				return err
			}
			return c.PutSchedule(local)
		}})
	}
	return steps
}

// putFeed adds a feed of the catalog. It waits until the right table has the name here: another one may still have it.
func (s *Site) putFeed(c Cluster, feed admin.FeedPart) error {
	m := find(s.Members, func(m *Member) bool { return m.inCatalog() && m.Name == feed.Table })
	if t := s.tableNamed(feed.Table); m != nil && t != nil && t.ID == m.ID && t.Available {
		return c.PutFeed(feed, t.ID)
	}
	return ErrLater
}
