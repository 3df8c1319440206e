package meta

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// checkNodeCA validates the CAs of a remote cluster. Nodes of an earlier release would ignore them.
func (tx *tx) checkNodeCA(r *admin.Remote) outcome {
	if r.NodeCA == "" {
		return done
	}
	if err := tx.l.requireVersion(metaapi.Version4, "node_ca"); err != nil {
		return failed(wire.ErrInvalidVersion, "%v", err)
	}
	if _, err := pki.ParseCAs("node_ca", r.NodeCA); err != nil {
		return failed(wire.ErrInvalidParameters, "remote cluster %q: %v", r.Name, err)
	}
	return done
}

// nodeCAs returns the NodeCAs and FormerCAs of an access.Snapshot. A remote cluster's row outlives its
// links; its role does not.
func (s *state) nodeCAs() (trusted, former map[string]string) {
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
