package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// farRoutes asks other clusters where they have tables that they took over from this one.
type farRoutes struct {
	mu      sync.Mutex                // guards clients
	clients map[string]*client.Client // by the addresses of the control plane and the credentials
}

// remoteAt says how the linked cluster at metas is reached.
func (s *Server) remoteAt(metas []string) (admin.Remote, direct.Options, error) {
	remote, known := s.meta.RemoteAt(metas)
	if !known {
		return remote, direct.Options{}, fmt.Errorf("no linked cluster is at %v any more", metas)
	}
	reach, err := direct.Reach(remote, direct.Access{})
	return remote, reach, err
}

// askElsewhere is the route of a table of the cluster at metas, as its own control plane tells clients.
func (s *Server) askElsewhere(ctx context.Context, metas []string, table string) (*wire.QueryCfgResponse, error) {
	remote, reach, err := s.remoteAt(metas)
	if err != nil {
		return nil, err
	}
	c, err := s.far.client(ctx, fmt.Sprintf("%v %s", metas, remote.Config), reach.SDK())
	if err != nil {
		return nil, err
	}
	info, err := c.TableInfo(ctx, table)
	if err != nil {
		return nil, err
	}
	parts, err := c.TablePartitions(ctx, table)
	if err != nil {
		return nil, err
	}
	resp := &wire.QueryCfgResponse{Err: wire.ErrOK, AppID: info.ID, PartitionCount: int32(info.Partitions), IsStateful: true}
	for _, p := range parts {
		c := wire.PartitionConfiguration{PID: keys.PartitionID{Table: info.ID, Index: int32(p.Index)}, Ballot: p.Ballot, MaxReplicaCount: int32(info.Replicas)}
		if c.Primary, err = wire.ParseAddress(p.Leader); err != nil {
			return nil, err
		}
		for _, follower := range p.Followers {
			a, err := wire.ParseAddress(follower)
			if err != nil {
				return nil, err
			}
			c.Secondaries = append(c.Secondaries, a)
		}
		resp.Partitions = append(resp.Partitions, c)
	}
	return resp, nil
}

// control asks the control plane of this cluster as an operator does, with a timeout for each question.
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
			Secured: s.security.guard.Config().Secured(),
		}
	}
}

// askPeer asks the cluster at metas what it says of this one.
func (s *Server) askPeer(ctx context.Context, metas []string) (meta.PeerWord, error) {
	_, reach, err := s.remoteAt(metas)
	if err != nil {
		return meta.PeerWord{}, err
	}
	word, err := reach.Control(time.Second).PeerWord(ctx, uint8(s.cfg.Cluster.ID))
	if err != nil {
		return meta.PeerWord{}, err
	}
	out := meta.PeerWord{GivenUp: map[string]meta.GivenUp{}, Roles: word.Roles, Serving: word.Serving}
	for name, g := range word.GivenUp {
		out.GivenUp[name] = meta.GivenUp(g)
	}
	return out, nil
}

func (f *farRoutes) client(ctx context.Context, key string, opts client.Options) (*client.Client, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.clients[key]; c != nil {
		return c, nil
	}
	c, err := client.Open(ctx, opts)
	if err != nil {
		return nil, err
	}
	if f.clients == nil {
		f.clients = map[string]*client.Client{}
	}
	f.clients[key] = c
	return c, nil
}

func (f *farRoutes) close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var errs []error
	for _, c := range f.clients {
		errs = append(errs, c.Close())
	}
	f.clients = nil
	return errors.Join(errs...)
}
