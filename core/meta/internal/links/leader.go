package links

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// Env is what the control plane shows this package during one leadership.
type Env struct {
	*Rows
	Tables map[int32]*metaapi.Table // the durable rows by id, which this package only reads
	Nodes  Nodes

	ClusterID   uint8
	ClusterName string
	Identity    string    // see admin.IdentityOf
	Since       time.Time // when the leadership began

	Pairs pairing.Expander // nil = this control plane was built without duplication

	// ReadyTable returns the table with a name, or a Refusal if that table is absent or still being created.
	ReadyTable func(name string) (*metaapi.Table, error)
	// RequireVersion returns a Refusal unless all nodes have acknowledged a cluster version, which what needs.
	RequireVersion func(v metaapi.ClusterVersion, what string) error

	Catalog        func() Catalog
	LastGeneration func() uint32                 // the highest stream generation or sync number so far
	Acknowledged   func() metaapi.ClusterVersion // the cluster version that all nodes have acknowledged
	Now            func() time.Time
	RemovedLinks   func() []admin.RemovedLink                        // the most recently removed links
	Membership     func() roster.Membership                          // the members of this control plane
	PeerRefusal    func(remote string) string                        // why a remote cluster rejects this one's credentials; may be nil
	ResendTables   func()                                            // makes all nodes get the table list again
	Warn           func(now time.Time, key, msg string, args ...any) // logs, unless key was logged recently
}

// Version4 reports whether all nodes have acknowledged cluster version 4.
func (s *Env) Version4() bool { return s.Acknowledged() >= metaapi.Version4 }

func (s *Env) tableIDs() []int32 { return slices.Sorted(maps.Keys(s.Tables)) }

// Nodes is what heartbeats say about the partitions of linked tables.
type Nodes interface {
	// Reports yields the reports of live nodes on the streams of a table, in the order of the nodes' ids.
	Reports(t *metaapi.Table) iter.Seq[Report]
	// LastLeader returns the node that has last been seen to lead a partition, or 0.
	LastLeader(keys.PartitionID) keys.NodeID
	// HasLeader yields each partition of a table, and whether a leader serves it.
	HasLeader(t *metaapi.Table) iter.Seq2[keys.PartitionID, bool]
	// Serves reports whether all partitions of a table serve clients.
	Serves(t *metaapi.Table) bool
	// RefusesRows reports whether all partitions of a table refuse the rows of a cluster since a failover.
	RefusesRows(table int32, cluster uint8, failover int64) bool
	// MayApplyRemovedLink reports whether a partition of a table may still get rows of a removed link.
	MayApplyRemovedLink(table int32) bool
}

// Report is a node's report on one partition's side of a link.
type Report struct {
	*metaapi.LinkReport
	Node keys.NodeID
	Age  time.Duration // of the heartbeat that had it
}

// Leader is what one leader of the control plane knows of links beyond their rows. The control plane's lock guards it.
type Leader struct {
	*Env
	Monitor   *Monitor
	Leases    *Leases
	Witnesses *Witnesses
	Startup   *StartupFence
	PairWatch *PairWatch

	PeerLinks map[string]PeerLinks  // by remote cluster
	sightings map[string]*sightings // by remote cluster
	drains    []*fencedDrain        // see KeepApplying

	rolesUpgraded   bool // see UpgradeRoles
	writersRecorded bool // see RecordOtherWriters
	keepFollowed    func(r, old *admin.Remote)
}

// NewLeader begins a leadership.
func (s *Service) NewLeader(env *Env) *Leader {
	pollsPeers := s.AskPeer != nil // otherwise nothing would lift a startup fence
	l := &Leader{
		Env: env, Leases: newLeases(env), Startup: newStartupFence(env.Rows, pollsPeers),
		PeerLinks: map[string]PeerLinks{}, sightings: map[string]*sightings{},
		PairWatch: newPairWatch(env.Since), keepFollowed: s.keepFollowed,
	}
	l.Monitor = &Monitor{Env: env, leases: l.Leases, plans: map[string]*pointPlan{}}
	l.Witnesses = &Witnesses{
		Env: env, monitor: l.Monitor, leases: l.Leases, leaderlessSince: map[keys.PartitionID]time.Time{}, asking: map[string]bool{},
		jobFailures: map[string]string{}, states: map[string]groupState{},
	}
	return l
}

// RolesOf returns the state machine of a table, like Leases.RolesOf. It adds the callbacks that read the nodes' reports,
// which failovers and resyncs depend on.
func (lm *Monitor) RolesOf(table int32) *linkrole.Table {
	t := lm.leases.RolesOf(table)
	in := func(link string) *admin.LinkSide { return lm.inboundStatus(lm.Tables[table], link) }
	t.Reached = func(link string) time.Time { return in(link).Reached }
	t.RefusesRows = func(k *Link) bool { return lm.Nodes.RefusesRows(table, t.RemoteID(k.Remote), k.ThirdFailover.ID) }
	t.Syncing = func(k *Link) bool {
		return k.Inbound != nil && lm.Tables[table] != nil && !in(k.Name).All(metaapi.LinkRunning)
	}
	t.MayApplyRemovedLink = func() bool { return lm.Nodes.MayApplyRemovedLink(table) }
	return t
}
