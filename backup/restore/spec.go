package restore

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/rules/batching"
)

// Kind is that of the job, and of the files that its load is made of.
const Kind = "restore"

// Spec is what is asked of a restore.
type Spec struct {
	From   string      `json:"from"`             // address of the folder of backups, as the nodes see it
	Backup manifest.ID `json:"backup,omitempty"` // the base; "" = the newest one that has the table
	Source string      `json:"source,omitempty"` // the table in the backup; "" = the one of the new one's name, or the only one
	Table  string      `json:"table"`            // the new one
	// Partitions and Replicas of the new table; 0 = as the old one had.
	Partitions int32 `json:"partitions,omitempty"`
	Replicas   int32 `json:"replicas,omitempty"`
	// AtMicros brings the table back as it was then, microseconds since 1970, out of the newest backup before and the log archive: as it was at the
	// newest cut up to that time, or with Exact each partition at that time by the clock of its leader. 0 = as it is in the backup.
	AtMicros uint64 `json:"at_micros,omitempty"`
	Exact    bool   `json:"exact,omitempty"`
	// Latest takes the end of the log archive for AtMicros.
	Latest bool `json:"latest,omitempty"`
	// SourceID chooses among the tables that have had the name Source; 0 = the newest up to the time.
	SourceID int32 `json:"source_id,omitempty"`
	// Histories chooses where the log archive has several; none = that of the live table, or the only
	// one that covers the time.
	Histories []archive.HistoryID `json:"histories,omitempty"`
	// Cut is set for one table of a ClusterPlan: the consistent cut that AtMicros must lead to. The table
	// then gets the envs that it had at that cut.
	Cut string `json:"cut,omitempty"`
	// EnvsOf is an earlier cut of the whole cluster, whose envs the table gets instead of its backup's.
	EnvsOf string `json:"envs_of,omitempty"`
	// HashPrefix leaves out rows whose hash key does not begin with it.
	HashPrefix []byte `json:"hash_prefix,omitempty"`
}

// Check says what is wrong with the spec.
func (s *Spec) Check() error {
	if s.From == "" || s.Table == "" {
		return errors.New("a restore needs \"from\" and \"table\"")
	}
	if s.Partitions < 0 || s.Replicas < 0 {
		return errors.New("partitions and replicas cannot be negative")
	}
	if s.AtMicros > uint64(hlc.MaxTimestamp) {
		return errors.New("at_micros is out of range: it counts microseconds since 1970")
	}
	if s.Latest && s.AtMicros != 0 {
		return errors.New("give at_micros or latest, not both")
	}
	if (s.Exact || len(s.Histories) > 0) && !s.timed() {
		return errors.New("exact and histories need at_micros or latest")
	}
	if s.Cut != "" && (s.AtMicros == 0 || s.Exact || archive.TableListOf(s.Cut) == "") {
		return errors.New("cut must be one of a whole cluster, and needs at_micros without exact")
	}
	if s.EnvsOf != "" && archive.TableListOf(s.EnvsOf) == "" {
		return errors.New("envs_of must be a cut of a whole cluster")
	}
	if s.Backup == "" {
		return nil
	}
	_, err := manifest.ParseID(string(s.Backup))
	return err
}

// TableOf is the id of the table that a job of kind Kind fills, 0 before it was made.
func TableOf(j *job.Job) int32 {
	var s saved
	if len(j.Data) == 0 || json.Unmarshal(j.Data, &s) != nil {
		return 0
	}
	return s.Table
}

// SourceIn returns the table that is meant in a backup, nil if it has none.
func (s *Spec) SourceIn(m *manifest.Manifest) *manifest.Table {
	switch t := m.Table(s.Table); {
	case s.Source != "":
		return m.Table(s.Source)
	case t == nil && len(m.Tables) == 1:
		return &m.Tables[0]
	default:
		return t
	}
}

// SourceName is what the table is looked for by.
func (s *Spec) SourceName() string {
	return cmp.Or(s.Source, s.Table)
}

// order is what makers get: the same for all partitions.
type order struct {
	From           string      `json:"from"`
	Backup         manifest.ID `json:"backup"`
	Source         string      `json:"source"`
	archive.Moment             // none: as it is in the backup
	HashPrefix     []byte      `json:"hash_prefix,omitempty"`
	Timetag        hlc.Timetag `json:"timetag,omitempty"` // for every row, 0 = they keep their own
}

// derived reports whether the backup has no digest of the table that the order makes from its table t.
// Makers then compute one of the rows that they write.
func (o *order) derived(t *manifest.Table) bool {
	return o.At != 0 || len(o.HashPrefix) > 0 || !t.HasDigest()
}

// seconds is when rows of a table in a backup have to be live, since keys.EpochUnixSeconds. The moment is nil for that of the backup.
func seconds(t *manifest.Table, m *archive.Moment) uint32 {
	if m != nil {
		return keys.ExpiryNow(m.At.Time())
	}
	return t.Partitions[0].Digest.AtSeconds
}

// Describe says in words what a table is brought back to. The moment is nil for that of the backup.
func Describe(backup manifest.ID, m *archive.Moment) string {
	switch {
	case m == nil:
		return fmt.Sprintf("%s, consistent across partitions, from backup %s", hlc.Of(backup.Time()), backup)
	case m.Cut != "":
		return fmt.Sprintf("%s, consistent across partitions, from backup %s and the log archive", m.At, backup)
	}
	return fmt.Sprintf("%s by the clock of each partition's leader, from backup %s and the log archive", m.At, backup)
}

// Bytes is how much the nodes read for the new table, at least: each old partition once for each batch of new ones that
// get rows of it. Nodes that have only some of a batch's replicas read more.
func (s *Spec) Bytes(t *manifest.Table) int64 {
	all, _ := s.downloads(t)
	return all
}

// downloads returns what all batches fetch, and the most that one of them does.
func (s *Spec) downloads(t *manifest.Table) (all, largest int64) {
	count := cmp.Or(s.Partitions, t.PartitionCount)
	groups := keys.CommonCount(count, t.PartitionCount)
	for i := range count {
		if i/groups%batching.MaxPartitions != 0 {
			continue
		}
		var bytes int64
		for _, p := range t.Sources(i, count) {
			for _, f := range p.Files {
				bytes += f.Bytes
			}
		}
		all, largest = all+bytes, max(largest, bytes)
	}
	return all, largest
}
