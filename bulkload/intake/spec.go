package intake

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Kinds of jobs, both of them a Worker's: loads of this cluster, and those by which it follows another one's. Members of the control plane that do
// not know the latter refuse it.
const (
	Kind       = "bulkload"
	FollowKind = admin.FollowKind
)

// Spec says what is to be loaded, and into which table.
type Spec struct {
	From  string `json:"from"`  // address of the set
	Table string `json:"table"` // by name
	// Source is the table that the set must have been built for; "" = any.
	Source string `json:"source,omitempty"`
	// MaxTouchedBytes is how much clients may write to each partition until the load is decided; beyond it the load fails. 0 = DefaultTouchedBytes.
	MaxTouchedBytes int64 `json:"max_touched_bytes,omitempty"`
	// Follow is the load of another cluster that this one takes in as well; nil = it is one of this cluster.
	Follow *Followed `json:"follow,omitempty"`
}

// Followed is a load as its cluster has taken it in.
type Followed struct {
	Link    string      `json:"link"`    // that it came by
	Load    string      `json:"load"`    // as partitions know it
	Timetag hlc.Timetag `json:"timetag"` // of its rows
	// Content identifies the rows of its dataset; "" if its cluster is of an earlier release.
	Content string `json:"content,omitempty"`
}

// DefaultTouchedBytes is kept apart of what clients write to a partition during a load, before it is given up.
const DefaultTouchedBytes = 1 << 30

func parseSpec(raw json.RawMessage) (s Spec, err error) {
	if err := json.Unmarshal(raw, &s); err != nil {
		return s, fmt.Errorf("read the bulk load's spec: %w", err)
	}
	switch {
	case s.From == "":
		return s, errors.New("a bulk load needs the URL of its dataset")
	case s.Table == "":
		return s, errors.New("a bulk load needs a table")
	case s.MaxTouchedBytes < 0:
		return s, fmt.Errorf("max_touched_bytes is %d: want 0 (the default) or more", s.MaxTouchedBytes)
	case s.Follow != nil && (load.CheckID(s.Follow.Load) != nil || s.Follow.Timetag.Cluster() == 0):
		return s, fmt.Errorf("load %q with timetag %s is not from another cluster", s.Follow.Load, s.Follow.Timetag)
	}
	s.MaxTouchedBytes = cmp.Or(s.MaxTouchedBytes, DefaultTouchedBytes)
	return s, nil
}

// isOf says whether a set is the one that partitions know as a load.
func (s *Spec) isOf(m *set.Manifest, id string) bool {
	if s.Follow != nil {
		return s.Follow.Load == partitionLoad(m.LoadID) && (s.Follow.Content == "" || s.Follow.Content == contentOf(m))
	}
	return id == partitionLoad(m.LoadID)
}

// id is that by which partitions know the load. It is not that of the same set here: its rows have another timetag, and each cluster is to end with the
// larger one.
func (f *Followed) id() string { return fmt.Sprintf("follow-%016x", uint64(f.Timetag)) }

// JobID is that of the one job that takes a followed load into a table.
func (f *Followed) JobID(table int32) string { return fmt.Sprintf("%s-%d", f.id(), table) }

// isForAnother reports whether a job has the JobID of another table. A pair renames tables that have links.
func (f *Followed) isForAnother(job string, table int32) bool {
	return strings.HasPrefix(job, f.id()+"-") && job != f.JobID(table)
}

// partitionLoad is the id by which partitions know a load: its own, if that can be one.
func partitionLoad(id string) string {
	if load.CheckID(id) == nil {
		return id
	}
	sum := sha256.Sum256([]byte(id))
	return "x-" + hex.EncodeToString(sum[:16])
}

// FollowedLink returns the link over which a job ingests another cluster's load, "" for other jobs.
func FollowedLink(kind string, spec json.RawMessage) string {
	var s Spec
	if kind != FollowKind || json.Unmarshal(spec, &s) != nil || s.Follow == nil {
		return ""
	}
	return s.Follow.Link
}
