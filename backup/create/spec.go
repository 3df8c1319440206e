package create

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Kind is that of the job.
const Kind = "backup"

// Spec says what is to be backed up, and where to.
type Spec struct {
	To     string   `json:"to"`               // address of the folder
	Tables []string `json:"tables,omitempty"` // by name
	All    bool     `json:"all,omitempty"`    // every table that there is, in one cut
	// BytesPerSecond bounds what each node writes to the folder, 0 = by the node's own setting.
	BytesPerSecond int64 `json:"bytes_per_second,omitempty"`
	// Schedule is the name of the one that asks for it. Once the backup is there, older ones of the same schedule are removed but for the newest
	// KeepLast, and those that are needed to restore the last KeepSeconds. With neither all of them stay.
	Schedule    string `json:"schedule,omitempty"`
	KeepLast    int    `json:"keep_last,omitempty"`
	KeepSeconds int64  `json:"keep_seconds,omitempty"`
	// NewFolder has the schedules that write to this address continue in the folder of this backup.
	NewFolder bool `json:"new_folder,omitempty"`
	// Lock makes the backup immutable for so many seconds, with every object that it reuses.
	Lock store.LockPeriod `json:"lock_seconds,omitempty"`
	// Archive first starts a log archive in the folder for each table that has none, under the same Lock.
	Archive bool `json:"archive,omitempty"`
	// First marks a run between those of the schedule, for tables whose archives need a base. Its backup
	// does not count towards KeepLast.
	First bool `json:"first,omitempty"`
	// Settings adds the cluster's links, schedules and grants, as All does.
	Settings bool `json:"settings,omitempty"`
	// NoLog makes a backup that keeps no archived log, as if store.Store.ReleaseLog had followed it.
	NoLog bool `json:"no_log,omitempty"`
}

func parseSpec(raw json.RawMessage) (s Spec, err error) {
	if err := json.Unmarshal(raw, &s); err != nil {
		return s, fmt.Errorf("read the backup's spec: %w", err)
	}
	slices.Sort(s.Tables)
	s.Tables = slices.Compact(s.Tables)
	switch {
	case s.To == "":
		return s, errors.New("a backup needs a destination URL")
	case s.All == (len(s.Tables) > 0):
		return s, errors.New("name the tables to back up, or ask for all of them")
	case s.BytesPerSecond < 0:
		return s, fmt.Errorf("the backup's rate limit is negative: %d bytes per second", s.BytesPerSecond)
	case s.KeepLast < 0 || s.KeepSeconds < 0:
		return s, fmt.Errorf("retention cannot be negative: the number of backups to keep is %d, and the time %d s", s.KeepLast, s.KeepSeconds)
	case s.Schedule != "" && s.NewFolder:
		return s, errors.New("only a single backup can accept a new folder, not a schedule")
	case (s.Archive || s.First) && s.Schedule == "":
		return s, errors.New("only the backups of a schedule can start log archives")
	case s.NoLog && s.Archive:
		return s, errors.New("a schedule that archives the log must keep it: use a second schedule for backups without log")
	case s.Schedule == "" && s.KeepLast+int(s.KeepSeconds) > 0:
		return s, errors.New("retention applies only to the backups of a schedule")
	}
	return s, s.Lock.Check(s.To)
}

// Table is a table as the control plane has it.
type Table struct {
	manifest.Table                 // without its partitions
	Voters         [][]keys.NodeID `json:"voters"` // nodes that have a voter of each partition
	// Dividing: a split is under way, and the partitions have different counts.
	Dividing bool `json:"-"`
	// Archives are the addresses of the folders that its log goes to.
	Archives []string `json:"-"`
}

// Settings are what a cluster has beside tables: see manifest.Manifest.
type Settings struct {
	Links               json.RawMessage
	Schedules           []manifest.Schedule
	Grants              json.RawMessage
	RevokedCertificates json.RawMessage
}

// saved is what the job remembers: the cut whose checkpoints are being stored.
type saved struct {
	Backup  manifest.ID       `json:"backup"`
	Owner   manifest.Cluster  `json:"owner"`
	Tables  []Table           `json:"tables"`
	Cut     *checkpoint.Cut   `json:"cut"`
	Cuts    int               `json:"cuts"`               // made since a partition was last stored
	Folder  string            `json:"folder,omitempty"`   // its identity
	LeftOut map[string]string `json:"left_out,omitempty"` // why, by table name
	Bases   map[int32]string  `json:"bases,omitempty"`    // from Archives.Start
	retention.Outcome
}

// BackupOf is the backup that a job of kind Kind makes, "" before its cut was made.
func BackupOf(j *job.Job) manifest.ID {
	var s saved
	if len(j.Data) == 0 || json.Unmarshal(j.Data, &s) != nil {
		return ""
	}
	return s.Backup
}

// partitionsOf lists the partitions of all tables, in order: that of the places of a cut.
func partitionsOf(tables []Table) (list []keys.PartitionID) {
	for i := range tables {
		for p := range tables[i].PartitionCount {
			list = append(list, keys.PartitionID{Table: tables[i].ID, Index: p})
		}
	}
	return list
}

// voters is who may have the checkpoint of each partition.
func (s *saved) voters() map[keys.PartitionID][]keys.NodeID {
	all := map[keys.PartitionID][]keys.NodeID{}
	for i := range s.Tables {
		for p, nodes := range s.Tables[i].Voters {
			all[keys.PartitionID{Table: s.Tables[i].ID, Index: int32(p)}] = nodes
		}
	}
	return all
}

// byNode lists the partitions of which each node may have a checkpoint.
func (s *saved) byNode() map[keys.NodeID][]keys.PartitionID {
	all := map[keys.NodeID][]keys.PartitionID{}
	for p, nodes := range s.voters() {
		for _, node := range nodes {
			all[node] = append(all[node], p)
		}
	}
	return all
}
