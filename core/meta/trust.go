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

// trustedCAs returns access.Snapshot.NodeCAs. A remote cluster's row outlives its links; the trust does not.
func (s *state) trustedCAs() map[string]string {
	cas := map[string]string{}
	trust := func(name string) {
		if r := s.remotes[name]; r != nil && r.NodeCA != "" {
			cas[name] = r.NodeCA
		}
	}
	for _, k := range s.links {
		trust(k.Remote)
	}
	if s.pair != nil {
		trust(s.pair.Remote)
	}
	return cas
}
