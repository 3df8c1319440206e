package links

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// checkNodeCA validates the CAs of a remote cluster. Nodes of an earlier release would ignore them.
func (tx *Tx) checkNodeCA(r *admin.Remote) error {
	if r.NodeCA == "" {
		return nil
	}
	if err := tx.RequireVersion(metaapi.Version4, "node_ca"); err != nil {
		return err
	}
	if _, err := pki.ParseCAs("node_ca", r.NodeCA); err != nil {
		return invalid("remote cluster %q: %v", r.Name, err)
	}
	return nil
}

// NodeCAs returns the CAs of the remote clusters' nodes by cluster, for the guard. Only those of linked clusters are
// trusted. The rest are former ones, because a remote cluster's row outlives its links.
func (s *Rows) NodeCAs() (trusted, former map[string]string) {
	trusted, former = map[string]string{}, map[string]string{}
	linked := s.LinkedRemotes()
	for name, r := range s.Remotes {
		switch {
		case r.NodeCA == "":
		case linked[name] != nil:
			trusted[name] = r.NodeCA
		default:
			former[name] = r.NodeCA
		}
	}
	return trusted, former
}

// putRemote validates a remote cluster, and adds it to the edit if it is new or has changed. Applied returns the addresses
// that an operator has given, and Meta has those in use, which follow the cluster's members.
func (e *edit) putRemote(r *admin.Remote) error {
	CompactJSON(&r.Config)
	if err := e.checkRemote(r); err != nil {
		return err
	}
	old := e.remotes[r.Name]
	e.tx.keepFollowed(r, old)
	switch {
	case old == nil:
		e.listChange("remote", r.Name, "add", fmt.Sprintf("id %d at %s", r.ID, strings.Join(r.Meta, ", ")))
	case !slices.Equal(old.Applied(), r.Applied()):
		e.listChange("remote", r.Name, "change", fmt.Sprintf("addresses %s, were %s", strings.Join(r.Meta, ", "), strings.Join(old.Applied(), ", ")))
	case !slices.Equal(old.Meta, r.Meta):
		e.listChange("remote", r.Name, "change", fmt.Sprintf("addresses %s, were %s", strings.Join(r.Meta, ", "), strings.Join(old.Meta, ", ")))
	case old.NodeCA != r.NodeCA:
		e.listChange("remote", r.Name, "change", "the CAs of its nodes")
	case !bytes.Equal(old.Config, r.Config):
		e.listChange("remote", r.Name, "change", "connection settings")
	default:
		return nil
	}
	e.remotes[r.Name] = r
	return nil
}

// checkRemote validates a remote. Its id must be unique, or rows would be attributed to the wrong
// cluster.
func (e *edit) checkRemote(r *admin.Remote) error {
	self := e.tx.ClusterID
	switch {
	case checkName(r.Name) != nil:
		return invalid("remote cluster: %v", checkName(r.Name))
	case r.ID < 1 || r.ID > 127:
		return invalid("remote cluster %q: id %d, want 1 to 127", r.Name, r.ID)
	case r.ID == self:
		return invalid("remote cluster %q: id %d is this cluster's own", r.Name, r.ID)
	case len(r.Meta) == 0:
		return invalid("remote cluster %q: no addresses of its control plane", r.Name)
	}
	for _, a := range r.Meta {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return invalid("remote cluster %q: address %q is not HOST:PORT", r.Name, a)
		}
	}
	for _, name := range sortedKeys(e.remotes) {
		if o := e.remotes[name]; o.ID == r.ID && name != r.Name {
			return fmt.Errorf("remote cluster %q: id %d belongs to %q, and rows of the two could not be told apart. If %q is another name for the same cluster, or none of its rows remain, run pegasus link forget %s",
				r.Name, r.ID, name, name, name)
		}
	}
	if old := e.remotes[r.Name]; old != nil && old.ID != r.ID {
		return fmt.Errorf("remote cluster %q is known with id %d, not %d: a cluster's id never changes", r.Name, old.ID, r.ID)
	}
	return e.tx.checkNodeCA(r)
}

// ForgetRemote removes an unused remote cluster, which frees its id.
func (tx *Tx) ForgetRemote(name string) error {
	if tx.Remotes[name] == nil {
		return notFound("there is no remote cluster %q", name)
	}
	if p := tx.Pair; p != nil && p.Remote == name {
		return fmt.Errorf("remote cluster %q is paired with this one: run pegasus site unpair first", name)
	}
	for _, link := range sortedKeys(tx.Links) {
		if tx.Links[link].Remote == name {
			return fmt.Errorf("remote cluster %q is used by link %q: run pegasus link rm %s first", name, link, link)
		}
	}
	tx.write.DeleteRemote(name)
	tx.log.Info("forget a remote cluster", "name", name)
	return nil
}
