package server

import (
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/linker"
)

// storedCA is pki.Node.StoredCA.
func (sec *security) storedCA(cluster uint8) string {
	if snapshot := sec.guard.Snapshot(); snapshot != nil {
		return snapshot.NodeCAs[snapshot.Remotes[cluster]]
	}
	return ""
}

// storedMetas is pki.Node.StoredMetas.
func (sec *security) storedMetas(cluster uint8) []string {
	if snapshot := sec.guard.Snapshot(); snapshot != nil {
		return snapshot.RemoteMetas[cluster]
	}
	return nil
}

func (sec *security) forLinks() linker.Own {
	cfg := sec.guard.Config()
	return linker.Own{Cluster: cfg.Cluster.Name, Keys: sec.own, ClientCAs: sec.clientCAs.CAs(), Authorizes: cfg.Security.Mode != config.ModeOff}
}

// serveIdentity answers admin.IdentityRoute.
func (sec *security) serveIdentity(w http.ResponseWriter, _ *http.Request) {
	var answer admin.Identity
	if cfg := sec.guard.Config(); cfg.Secured() {
		answer = admin.Identity{NodeCA: sec.own.CAs().PEM(), ServerName: cfg.TLS.ServerName}
	}
	serving.JSON(w, http.StatusOK, answer)
}
