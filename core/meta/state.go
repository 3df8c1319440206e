package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/placement"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/comparison"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Cluster is the identity of the cluster, created once by the first leader.
type Cluster struct {
	UUID       string `json:"uuid"`
	Name       string `json:"name"`
	ID         uint8  `json:"id"` // 1..127
	CreateUnix int64  `json:"create_unix"`
}

// settings is the row of cluster-wide operator settings, monotonic counters and small records.
type settings struct {
	Level     Level             `json:"level"`
	NextTable int32             `json:"next_table"`
	Knobs     map[string]string `json:"knobs,omitempty"` // only those that were set; see knobs
	// LastGeneration is the highest stream generation or sync number assigned so far.
	LastGeneration uint32 `json:"last_generation,omitempty"`
	// Proven is the time of the last successful restore test, in unix seconds by table name.
	Proven map[string]int64 `json:"proven,omitempty"`
	// ProvenOthers is Proven for backups of another table than the one that has the name here.
	ProvenOthers map[string]int64 `json:"proven_others,omitempty"`
	// BackupFolders says when each folder last got a backup, in unix seconds by its URL.
	BackupFolders map[string]int64 `json:"backup_folders,omitempty"`
	// BackupFolderIDs has the identities of those folders. Earlier releases ignore and drop it.
	BackupFolderIDs map[string]string `json:"backup_folder_ids,omitempty"`
	retention.Notes
	// Vacated are the standing streams of table names, kept for the next table that gets the name.
	Vacated map[string][]metaapi.Stream `json:"vacated,omitempty"`
	// RemovedLinks are the most recently removed incoming links, oldest first.
	RemovedLinks []admin.RemovedLink `json:"removed_links,omitempty"`
	// Rebuilt records which tables were known when the control plane was rebuilt, or last skipped ids.
	Rebuilt knownTables `json:"rebuilt,omitzero"`
}

// knownTables lists the table ids below Before that were known at that time. Unreachable nodes
// may have the last replicas of the other ids.
type knownTables struct {
	Before int32   `json:"before"`
	IDs    []int32 `json:"ids"`
}

// member is a member of a partition, with the stored state of its replica.
type member struct {
	metaapi.Member
	// Generation is the node generation in which the replica was created.
	Generation uint32 `json:"generation,omitempty"`
	// Confirmed: the node has reported the replica, so it is never created again (meta.M3).
	Confirmed bool `json:"confirmed,omitempty"`
	// Lost: the node has since stopped reporting the replica.
	Lost bool `json:"lost,omitempty"`
}

// partition is the row of a partition. Rows in memory are immutable: a change stages a copy.
type partition struct {
	ID keys.PartitionID `json:"id"`
	// Members is the newest known configuration, from the entry at ConfIndex. Before any report it
	// has the initial members.
	Members   []member `json:"members"`
	ConfIndex uint64   `json:"conf_index,omitempty"`
	// Initial is the group's first configuration, kept until each of its members is confirmed or
	// removed.
	Initial    []metaapi.Member `json:"initial,omitempty"`
	NextMember uint64           `json:"next_member"`
	// Epoch is the group's epoch, which each forced recovery raises. Recover is the surviving member,
	// until its node reports the new epoch; 0 = none.
	Epoch   uint64 `json:"epoch,omitempty"`
	Recover uint64 `json:"recover,omitempty"`
	// Lossless says that Recover has every committed entry. Sources, if any, are the replicas that it is
	// merged from. Both need cluster version 4.
	Lossless bool             `json:"lossless,omitempty"`
	Sources  []salvage.Source `json:"sources,omitempty"`
	losses
	// Joining is the member that Operator adds, until the configuration shows it.
	Joining  *member             `json:"joining,omitempty"`
	Operator *placement.Operator `json:"operator,omitempty"`
	// Since is when the operator was created, in unix seconds.
	Since int64 `json:"since,omitempty"`
	// Vacated is the node of the last removed member, while the partition has too few members.
	Vacated keys.NodeID `json:"vacated,omitempty"`
	// Unborn: the partition is the child of a split, and has not had a leader yet.
	Unborn bool `json:"unborn,omitempty"`
	// Compared is the result and progress of comparing the replicas.
	Compared comparison.Record `json:"compared,omitzero"`
}

func (p *partition) clone() *partition {
	c := *p
	c.Members = slices.Clone(p.Members)
	if p.Joining != nil {
		j := *p.Joining
		c.Joining = &j
	}
	return &c
}

// outdatedBy reports whether a replica has applied a newer configuration than the stored one.
func (p *partition) outdatedBy(r *metaapi.ReplicaReport) bool {
	return cmp.Or(cmp.Compare(r.Epoch, p.Epoch), cmp.Compare(r.ConfIndex, p.ConfIndex)) > 0
}

// member returns the member with this number, which may be the joining one, or nil.
func (p *partition) member(number uint64) *member {
	for i := range p.Members {
		if p.Members[i].Number == number {
			return &p.Members[i]
		}
	}
	if p.Joining != nil && p.Joining.Number == number {
		return p.Joining
	}
	return nil
}

// all lists the members, the joining one included.
func (p *partition) all() []*member {
	list := make([]*member, 0, len(p.Members)+1)
	for i := range p.Members {
		list = append(list, &p.Members[i])
	}
	if p.Joining != nil {
		list = append(list, p.Joining)
	}
	return list
}

// node is the row of a node.
type node struct {
	ID          keys.NodeID `json:"id"`
	Incarnation string      `json:"incarnation"`
	// Generation grows when the node returns with a new or rolled-back disk.
	Generation  uint32            `json:"generation"`
	ClientAddr  string            `json:"client_addr"`
	PeerAddr    string            `json:"peer_addr"`
	Labels      map[string]string `json:"labels,omitempty"`
	Version     string            `json:"version"`
	StartUnixMS int64             `json:"start_unix_ms"`
	// EarlierStarts are the start times of the node's previous processes, whose delayed heartbeats
	// are refused.
	EarlierStarts []int64 `json:"earlier_starts,omitempty"`
	FirstSeenUnix int64   `json:"first_seen_unix"`
	Draining      bool    `json:"draining,omitempty"`
	Removed       bool    `json:"removed,omitempty"`
	// SiteKept says that the site in Labels is that of an earlier process.
	SiteKept bool `json:"site_kept,omitempty"`
	// WipedUnix and Wiped say when and why the current generation began. They are zero in the first.
	WipedUnix int64  `json:"wiped_unix,omitempty"`
	Wiped     string `json:"wiped,omitempty"`
}

// state is all rows in memory. After loading, only Service.written changes it.
type state struct {
	links.Rows
	cluster    Cluster
	version    versionRow
	settings   settings
	policy     access.Policy
	tables     map[int32]*metaapi.Table
	partitions map[keys.PartitionID]*partition
	nodes      map[keys.NodeID]*node
	sequences  map[keys.NodeID]uint64 // stored log sequences
	jobs       map[string]*job.Job
	schedules  map[string]*job.Schedule
	events     eventLog // below cluster version 3 also those that have no row
}

func newState() *state {
	return &state{
		tables: map[int32]*metaapi.Table{}, partitions: map[keys.PartitionID]*partition{}, nodes: map[keys.NodeID]*node{},
		sequences: map[keys.NodeID]uint64{}, jobs: map[string]*job.Job{}, Rows: links.NewRows(),
		schedules: map[string]*job.Schedule{}, events: eventLog{last: map[aspect]admin.Event{}},
	}
}

// load decodes one row into the state.
func (s *state) load(name string, value []byte) (err error) {
	switch rowKind(name) {
	case rowFence:
	case rowCluster:
		s.cluster, err = decodeRow[Cluster](value)
	case rowClusterVersion:
		s.version, err = decodeVersionRow(value)
	case rowSettings:
		s.settings, err = decodeRow[settings](value)
	case rowAccess:
		s.policy, err = decodeRow[access.Policy](value)
	case rowPair:
		s.Pair, err = decodeRow[*pairing.State](value)
	case rowSequences:
		s.sequences, err = decodeRow[map[keys.NodeID]uint64](value)
	case rowTables:
		err = loadInto(value, func(t *metaapi.Table) { s.tables[t.ID] = t })
	case rowParts:
		err = loadInto(value, func(p *partition) { s.partitions[p.ID] = p })
	case rowNodes:
		err = loadInto(value, func(n *node) { s.nodes[n.ID] = n })
	case rowJobs:
		err = loadInto(value, func(j *job.Job) { s.jobs[j.ID] = j })
	case rowRemotes:
		err = loadInto(value, func(r *admin.Remote) { s.Remotes[r.Name] = r })
	case rowLinks:
		err = loadInto(value, func(k *links.Link) { s.Links[k.Name] = k })
	case rowSchedules:
		err = loadInto(value, func(c *job.Schedule) { s.schedules[c.Name] = c })
	case rowEvents:
		err = loadInto(value, func(e *admin.Event) { s.events.add(*e) })
	default:
		return fmt.Errorf("row %q is of an unknown kind: upgrade this node", name)
	}
	if err != nil {
		return fmt.Errorf("row %q: %w", name, err)
	}
	return nil
}

func loadInto[T any](value []byte, put func(*T)) error {
	row, err := decodeRow[T](value)
	if err == nil {
		put(&row)
	}
	return err
}

// tableByName returns the table that has the name now; dropped tables have none.
func (s *state) tableByName(name string) *metaapi.Table {
	for _, t := range s.tables {
		if t.Name == name && t.Status != metaapi.TableDropped {
			return t
		}
	}
	return nil
}

func (s *state) tableIDs() []int32      { return slices.Sorted(maps.Keys(s.tables)) }
func (s *state) nodeIDs() []keys.NodeID { return slices.Sorted(maps.Keys(s.nodes)) }

// generation returns a node's current generation. An unknown node, as after a rebuild, will start
// at 1.
func (s *state) generation(id keys.NodeID) uint32 {
	if n := s.nodes[id]; n != nil {
		return n.Generation
	}
	return 1
}

// lost reports whether the member's data must be treated as lost (meta.M3).
func (s *state) lost(m *member) bool {
	n := s.nodes[m.Node]
	return m.Lost || n != nil && n.Generation != m.Generation
}

// isOn reports whether a node has a member of p, even a joining one.
func (p *partition) isOn(id keys.NodeID) bool {
	return p.Joining != nil && p.Joining.Node == id || slices.ContainsFunc(p.Members, func(m member) bool { return m.Node == id })
}

// partitionsOf lists the partitions of a table that have rows, in order.
func (s *state) partitionsOf(t *metaapi.Table) []*partition {
	list := make([]*partition, 0, t.PartitionCount)
	for i := range t.PartitionCount {
		if p := s.partitions[keys.PartitionID{Table: t.ID, Index: i}]; p != nil {
			list = append(list, p)
		}
	}
	return list
}

// placed reports whether every partition of the table has a row. They get theirs in order.
func (s *state) placed(t *metaapi.Table) bool {
	return s.partitions[keys.PartitionID{Table: t.ID, Index: t.PartitionCount - 1}] != nil
}

// sortedPartitions lists all partitions in order.
func (s *state) sortedPartitions() []*partition {
	var list []*partition
	for _, id := range s.tableIDs() {
		list = append(list, s.partitionsOf(s.tables[id])...)
	}
	return list
}
