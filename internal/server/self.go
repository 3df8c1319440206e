package server

import (
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// control returns a client of this cluster's admin API, with a timeout for each request.
func (s *Server) control(timeout time.Duration) *admin.HTTP {
	own := s.self("control")()
	own.Token = nil // the export token is for data nodes
	return own.Control(timeout)
}

// self returns a function that says how a part of this node reaches the nodes of its own cluster.
func (s *Server) self(part string) func() direct.Options {
	return func() direct.Options {
		files := s.cfg.TLS
		return direct.Options{
			Name: s.cfg.Cluster.Name, Metas: s.metas(), Token: s.exportOptions().Token, Logger: s.log.With("part", part),
			TLS:     links.TLS{CAFile: files.CAFile, CertFile: files.CertFile, KeyFile: files.KeyFile, ServerName: s.cfg.TLS.ServerName},
			Secured: s.security.guard.Config().Secured(), Node: &s.security.node,
		}
	}
}
