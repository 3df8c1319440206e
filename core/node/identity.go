package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// identityFile holds an Identity as JSON.
const identityFile = "identity.json"

// identityRecord is what identityFile holds.
type identityRecord struct {
	// Version is both the format of the file and the cluster version, so that a build cannot start in
	// a data directory that may hold formats which it cannot read.
	Version metaapi.ClusterVersion `json:"version"`

	Cluster     string      `json:"cluster"`
	Node        keys.NodeID `json:"node"`
	Incarnation string      `json:"incarnation"` // made with the data directory
	ClusterUUID string      `json:"cluster_uuid,omitempty"`
	ClusterID   uint8       `json:"cluster_id,omitempty"` // 0 until the cluster has confirmed it
}

// Identity is who a data directory belongs to. It is safe for concurrent use.
type Identity struct {
	files Files

	mu  sync.Mutex // guards rec
	rec identityRecord
}

// ErrForeign is wrapped when a data directory belongs to another node or another cluster than it is used for.
var ErrForeign = errors.New("data directory belongs to another node or cluster")

// OpenIdentity reads who a data directory belongs to, or writes it when the directory is new: then incarnation is called for the name of
// this copy of the node. A directory of another node or cluster is ErrForeign.
func OpenIdentity(files Files, cluster string, node keys.NodeID, incarnation func() string) (*Identity, error) {
	id := &Identity{files: files}
	data, err := files.Read(identityFile)
	if errors.Is(err, fs.ErrNotExist) {
		id.rec = identityRecord{Version: metaapi.Version1, Cluster: cluster, Node: node, Incarnation: incarnation()}
		return id, id.write()
	}
	if err != nil {
		return nil, fmt.Errorf("read node identity: %w", err)
	}
	if err := json.Unmarshal(data, &id.rec); err != nil {
		return nil, fmt.Errorf("node identity %s is damaged: %w", identityFile, err)
	}
	return id, id.rec.check(cluster, node)
}

func (r *identityRecord) check(cluster string, node keys.NodeID) error {
	switch {
	case r.Version < 1 || r.Version > metaapi.NewestVersion:
		return fmt.Errorf("node identity %s has format %d, this build reads up to %d: upgrade this node", identityFile, r.Version, metaapi.NewestVersion)
	case r.Incarnation == "":
		return fmt.Errorf("node identity %s is damaged: it names no incarnation", identityFile)
	case r.Cluster != cluster:
		return fmt.Errorf("%w: to cluster %s, not %s: correct cluster.name or node.data_dir", ErrForeign, r.Cluster, cluster)
	case r.Node != node:
		return fmt.Errorf("%w: to node %d, not %d: correct node.id or node.data_dir", ErrForeign, r.Node, node)
	}
	return nil
}

// write stores the record; the caller holds mu, or is alone.
func (id *Identity) write() error {
	data, err := json.Marshal(id.rec)
	if err != nil {
		return err
	}
	return id.files.Replace(identityFile, append(data, '\n'))
}

// Incarnation is the name of this copy of the node.
func (id *Identity) Incarnation() string {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.rec.Incarnation
}

// ClusterUUID is the cluster's own name for itself, "" until the node has heard it.
func (id *Identity) ClusterUUID() string {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.rec.ClusterUUID
}

// join remembers the cluster that the node has become part of. Another one than before is ErrForeign.
func (id *Identity) join(uuid string) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	switch id.rec.ClusterUUID {
	case uuid:
		return nil
	case "":
		id.rec.ClusterUUID = uuid
		if err := id.write(); err != nil {
			id.rec.ClusterUUID = "" // so that it is tried again
			return err
		}
		return nil
	}
	return fmt.Errorf("%w: to cluster %s, not %s, which has the same name: correct meta.members or node.data_dir", ErrForeign, id.rec.ClusterUUID, uuid)
}

// CheckClusterID returns ErrForeign if the data directory is bound to another cluster id.
func (id *Identity) CheckClusterID(clusterID uint8) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.rec.checkClusterID(clusterID)
}

func (r *identityRecord) checkClusterID(clusterID uint8) error {
	if r.ClusterID != 0 && clusterID != 0 && r.ClusterID != clusterID {
		return fmt.Errorf("%w: to the cluster with id %d, not %d: correct cluster.id, which can never change",
			ErrForeign, r.ClusterID, clusterID)
	}
	return nil
}

// BindClusterID records the id that the cluster has confirmed; another one than before is ErrForeign.
// The configured id is not recorded, so that a typo at the first start can be corrected.
func (id *Identity) BindClusterID(clusterID uint8) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.rec.ClusterID != 0 || clusterID == 0 {
		return id.rec.checkClusterID(clusterID)
	}
	id.rec.ClusterID = clusterID
	err := id.write()
	if err != nil {
		id.rec.ClusterID = 0 // so that it is tried again
	}
	return err
}

// ClusterVersion is the highest finalized cluster version that this node has stored.
func (id *Identity) ClusterVersion() metaapi.ClusterVersion {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.rec.Version
}

// RaiseClusterVersion durably records a finalized cluster version. A lower one changes nothing.
func (id *Identity) RaiseClusterVersion(v metaapi.ClusterVersion) error {
	id.mu.Lock()
	defer id.mu.Unlock()
	old := id.rec.Version
	if v <= old {
		return nil
	}
	id.rec.Version = v
	err := id.write()
	if err != nil {
		id.rec.Version = old // so that it is tried again
	}
	return err
}

// ClusterVersion is the finalized cluster version as this node has stored it: it survives restarts and
// never falls. Formats of that version may be written, because nodes that lack them are refused.
func (n *Node) ClusterVersion() metaapi.ClusterVersion { return n.opts.Identity.ClusterVersion() }
