package metagroup

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/replica"
)

// VersionFile keeps the cluster version in a node's data directory; a *node.Identity is one.
type VersionFile interface {
	ClusterVersion() metaapi.ClusterVersion
	RaiseClusterVersion(metaapi.ClusterVersion) error
}

// ClusterVersion returns the finalized cluster version that the local replica has applied.
func (s Store) ClusterVersion() (version metaapi.ClusterVersion, err error) {
	err = s.readApplied(func(v replica.View) error {
		version, err = meta.ReadClusterVersion(v.Get)
		return err
	})
	return version, err
}

// Versions returns what a member said about its versions in its last roll call or answer.
func (m *Member) Versions(node keys.NodeID) (v metaapi.Versions, known bool) {
	if node == m.opts.Self {
		return m.ownVersions(), true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	v, known = m.versions[node]
	return v, known
}

func (m *Member) ownVersions() metaapi.Versions {
	v := metaapi.Versions{Supported: metaapi.NewestVersion}
	if m.opts.VersionFile != nil {
		v.Stored = m.opts.VersionFile.ClusterVersion()
	}
	return v
}

// storeVersion copies the finalized version from the local replica to the data directory. A member
// without the data role gets no heartbeat reply to learn it from.
func (m *Member) storeVersion() {
	if m.opts.VersionFile == nil || m.opts.VersionFile.ClusterVersion() == metaapi.NewestVersion {
		return
	}
	v, err := m.opts.AppliedVersion()
	if err != nil {
		m.log.Debug("cannot read the cluster version", "error", err)
	} else if err := m.opts.VersionFile.RaiseClusterVersion(v); err != nil {
		m.log.Warn("cannot store the cluster version, trying again", "error", err)
	}
}

// checkVersion refuses a node whose build does not support the cluster version.
func (m *Member) checkVersion(node keys.NodeID, supported metaapi.ClusterVersion) error {
	if v := m.ownVersions().Stored; supported.OrFirst() < v {
		return fmt.Errorf("the cluster is at version %d, node %d supports only version %d: upgrade that node",
			v, node, supported.OrFirst())
	}
	return nil
}
