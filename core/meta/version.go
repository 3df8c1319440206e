package meta

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// versionRow stores the cluster version. A cluster at version 1 has no such row, because releases
// that support only version 1 refuse to lead once it exists.
type versionRow struct {
	Finalized metaapi.ClusterVersion `json:"finalized"`
	// Acknowledged is the highest version that all nodes had stored at one time. It stays when a node
	// goes down, and a node that joins later stores the version from its first reply.
	Acknowledged metaapi.ClusterVersion `json:"acknowledged"`
}

func decodeVersionRow(value []byte) (versionRow, error) {
	row, err := decodeRow[versionRow](value)
	if err == nil && row.Finalized > metaapi.NewestVersion {
		err = fmt.Errorf("the cluster is at version %d, this build supports up to %d: upgrade this node",
			row.Finalized, metaapi.NewestVersion)
	}
	return row, err
}

func (tx *tx) putVersion(v versionRow) {
	tx.stage(rowClusterVersion, put(rowClusterVersion, encodeRow(v)), func(st *state) { st.version = v })
}

// ReadClusterVersion reads the finalized cluster version from the rows of any member.
func ReadClusterVersion(get func(key []byte) (mutation.Value, bool, error)) (metaapi.ClusterVersion, error) {
	v, found, err := get(rowKey(rowClusterVersion))
	if err != nil || !found {
		return metaapi.Version1, err
	}
	row, err := decodeVersionRow(v.Data)
	return row.Finalized.OrFirst(), err
}

// requireVersion returns nil if version v is finalized and all nodes have acknowledged it. The
// error starts with the argument what, such as "a partition split", and names the remedy.
func (l *leading) requireVersion(v metaapi.ClusterVersion, what string) error {
	row := l.state.version
	switch {
	case row.Acknowledged.OrFirst() >= v:
		return nil
	case row.Finalized < v:
		return fmt.Errorf("%s needs cluster version %d, and this cluster is at version %d: upgrade all nodes, "+
			"then run pegasus cluster upgrade finalize", what, v, row.Finalized.OrFirst())
	}
	return fmt.Errorf("%s needs cluster version %d, which not all nodes have acknowledged yet: "+
		"run pegasus cluster upgrade status, and start or remove the nodes that it names", what, v)
}

// repairsDamage reports whether partitions may be merged, or restarted without loss. That cannot wait for
// a dead node's acknowledgement, and need not: the orders travel in heartbeat replies, whose version a
// node stores first, and an older build can neither lead nor get a reply.
func (s *state) repairsDamage() bool { return s.version.Finalized >= metaapi.Version4 }

// allowPartitions refuses a table that earlier releases could not rebuild or link.
func (l *leading) allowPartitions(count int32) outcome {
	if err := l.requireVersion(metaapi.Version3, "a table of more than 1024 partitions"); count > 1024 && err != nil {
		return failed(wire.ErrInvalidState, "%v", err)
	}
	return done
}

// allowJob refuses a kind of job that needs a higher cluster version.
func (l *leading) allowJob(kind string) outcome {
	if err := l.requireVersion(l.opts.JobVersions[kind], "a "+kind+" job"); err != nil {
		return failed(wire.ErrInvalidVersion, "%v", err)
	}
	return done
}

// memberVersions returns what a member of the control plane last reported.
func (o *Options) memberVersions(id keys.NodeID) (v metaapi.Versions, known bool) {
	if o.MemberVersions == nil {
		return metaapi.Versions{Supported: metaapi.NewestVersion, Stored: metaapi.NewestVersion}, true
	}
	return o.MemberVersions(id)
}

// noteEarlyNode remembers the oldest build that has sent a heartbeat while this member did not lead.
func (s *Service) noteEarlyNode(hb *metaapi.Heartbeat) {
	if hb.ClusterName == s.opts.ClusterName {
		s.earlyVersion = min(s.earlyVersion, hb.Versions.Supported.OrFirst())
	}
}

// foundingVersion is the version of a new cluster: the highest one that all members of the control
// plane, and all data nodes that are already running, are known to support.
func (s *Service) foundingVersion() metaapi.ClusterVersion {
	version := s.earlyVersion
	members, _ := s.opts.Membership.Members()
	for _, m := range members {
		v, _ := s.opts.memberVersions(m.Node)
		version = min(version, v.Supported.OrFirst())
	}
	return version
}

// rebuiltVersion is the version of a rebuilt control plane. One node that has stored a version proves
// that it was finalized. Nodes that are absent or empty count as ones that join later.
func rebuiltVersion(hbs []*metaapi.Heartbeat) (row versionRow) {
	everywhere := metaapi.NewestVersion
	for _, hb := range hbs {
		row.Finalized = max(row.Finalized, hb.Versions.Stored)
		if len(hb.Replicas) > 0 {
			everywhere = min(everywhere, hb.Versions.Stored.OrFirst())
		}
	}
	row.Acknowledged = min(row.Finalized, everywhere)
	return row
}

// nodeVersions lists the data nodes and the members of the control plane, by id.
func (l *leading) nodeVersions() []admin.NodeVersion {
	byID := map[keys.NodeID]admin.NodeVersion{}
	members, removed := l.opts.Membership.Members()
	for _, m := range members {
		if slices.Contains(removed, m.Node) {
			continue
		}
		row := admin.NodeVersion{ID: uint32(m.Node), Roles: []string{"meta"}}
		if v, known := l.opts.memberVersions(m.Node); known {
			row.Alive = m.Node == l.opts.Self || l.nodes.memberAlive(m.Node)
			row.Supported, row.Stored = v.Supported.OrFirst(), v.Stored.OrFirst()
		}
		byID[m.Node] = row
	}
	for id, n := range l.state.nodes {
		if n.Removed {
			continue
		}
		row := admin.NodeVersion{ID: uint32(id), Roles: append(byID[id].Roles, "data"), Release: n.Version}
		// The last heartbeat may be from the process before a restart, which may have been a rollback.
		if seen := l.nodes.last(id); seen != nil && seen.heard && seen.hb.StartUnixMS == n.StartUnixMS {
			row.Alive = l.nodes.fresh(id)
			row.Supported, row.Stored = seen.hb.Versions.Supported.OrFirst(), seen.hb.Versions.Stored.OrFirst()
		}
		byID[id] = row
	}
	var list []admin.NodeVersion
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		list = append(list, byID[id])
	}
	return list
}

// upgradeStatus says how far the cluster is from the newest version of this build.
func (l *leading) upgradeStatus() admin.Upgrade {
	row := l.state.version
	out := admin.Upgrade{
		Version: row.Finalized.OrFirst(), Newest: metaapi.NewestVersion, Nodes: l.nodeVersions(), Blockers: []string{},
	}
	switch {
	case row.Acknowledged.OrFirst() < out.Version:
		out.State = admin.UpgradeFinalizing
		for _, n := range out.Nodes {
			if n.Stored < out.Version {
				out.Blockers = append(out.Blockers,
					fmt.Sprintf("node %d has not stored version %d: start it with the new release, or remove it", n.ID, out.Version))
			}
		}
	case out.Version == out.Newest:
		out.State = admin.UpgradeFinalized
	default:
		out.State, out.Blockers = admin.UpgradeReady, append(out.Blockers, upgradeBlockers(out.Nodes, out.Newest)...)
		if len(out.Blockers) > 0 {
			out.State = admin.UpgradeMixed
		}
	}
	return out
}

// upgradeBlockers names the nodes that keep version v from being finalized.
func upgradeBlockers(nodes []admin.NodeVersion, v metaapi.ClusterVersion) (blockers []string) {
	for _, n := range nodes {
		if !n.Alive {
			blockers = append(blockers, fmt.Sprintf("node %d is not alive: start it with the new release, or remove it", n.ID))
		} else if n.Supported < v {
			blockers = append(blockers, fmt.Sprintf("node %d supports only version %d: restart it with the new release", n.ID, n.Supported))
		}
	}
	return blockers
}

// apiFinalize raises the cluster version. Repeating it changes nothing.
func apiFinalize(tx *tx, _ *http.Request, q admin.Finalize) (none, outcome) {
	status := tx.l.upgradeStatus()
	blockers := status.Blockers
	if status.State != admin.UpgradeFinalizing {
		blockers = upgradeBlockers(status.Nodes, q.Version)
	}
	switch {
	case q.Version == status.Version:
		return nil, done
	case q.Version < status.Version || q.Version > status.Newest:
		return nil, failed(wire.ErrInvalidParameters, "cannot finalize version %d: the cluster is at version %d, "+
			"and its leader supports versions up to %d", q.Version, status.Version, status.Newest)
	case status.State == admin.UpgradeFinalizing || len(blockers) > 0:
		return nil, failed(wire.ErrInvalidState, "cannot finalize version %d: %s", q.Version, strings.Join(blockers, "; "))
	}
	tx.l.log.Info("finalize the cluster version", "from", status.Version, "to", q.Version)
	tx.putVersion(versionRow{Finalized: q.Version, Acknowledged: tx.state().version.Acknowledged.OrFirst()})
	return nil, done
}

// reconcileVersion records that all nodes have stored the finalized version.
func (l *leading) reconcileVersion(tx *tx) {
	row := l.state.version
	if row.Acknowledged >= row.Finalized {
		return
	}
	if !slices.ContainsFunc(l.nodeVersions(), func(n admin.NodeVersion) bool { return n.Stored < row.Finalized }) {
		l.log.Info("all nodes have acknowledged the cluster version", "version", row.Finalized)
		tx.putVersion(versionRow{Finalized: row.Finalized, Acknowledged: row.Finalized})
	}
}
