package linker

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errtext"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// Remotes makes the control plane's requests to linked clusters.
type Remotes struct {
	ClusterID uint8 // of this cluster
	Node      *pki.Node
	// Identity returns admin.IdentityOf this cluster.
	Identity func() (string, error)
	// At returns the linked cluster whose control plane has these addresses.
	At func(metas []string) (remote admin.Remote, known bool)

	aliases     sync.Map                  // the ids of the clusters whose nodes accept wire.TableAlias
	connections sync.Map                  // for Control, by the same key as clients
	mu          sync.Mutex                // guards clients
	clients     map[string]*client.Client // by the addresses of the control plane and the credentials
}

// reach says how the linked cluster at metas is reached.
func (r *Remotes) reach(metas []string) (admin.Remote, direct.Options, error) {
	remote, known := r.At(metas)
	if !known {
		return remote, direct.Options{}, fmt.Errorf("no linked cluster is at %v any more", metas)
	}
	reach, err := direct.Reach(remote, direct.Access{Node: r.Node})
	return remote, reach, err
}

// Route returns the route of a table that the cluster at metas has taken over from this one.
func (r *Remotes) Route(ctx context.Context, metas []string, table string) (*wire.QueryCfgResponse, error) {
	remote, reach, err := r.reach(metas)
	if err != nil {
		return nil, err
	}
	c, err := r.client(ctx, fmt.Sprintf("%v %s", metas, remote.Config), reach.SDK())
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
	resp.Site = new(wire.TableSite)
	if _, known := r.aliases.Load(remote.ID); !known {
		cluster, err := reach.Control(remoteCheckTimeout).Info(ctx)
		if err != nil || cluster.ClusterVersion < metaapi.Version3 {
			return resp, err
		}
		r.aliases.Store(remote.ID, true)
	}
	resp.Site.Alias = wire.TableAlias(table)
	return resp, nil
}

// Control returns a client of the control plane at metas.
func (r *Remotes) Control(metas []string, timeout time.Duration) (*admin.HTTP, error) {
	remote, reach, err := r.reach(metas)
	if err != nil {
		return nil, err
	}
	control := reach.Control(timeout)
	connections, _ := r.connections.LoadOrStore(fmt.Sprintf("%v %s", metas, remote.Config), new(admin.Connections))
	control.Reuse = connections.(*admin.Connections)
	return control, nil
}

// Word returns the view that the cluster at metas has of this one: fences and writer roles.
func (r *Remotes) Word(ctx context.Context, metas []string) (meta.PeerWord, error) {
	control, err := r.Control(metas, time.Second)
	if err != nil {
		return meta.PeerWord{}, err
	}
	self, err := r.Identity()
	if err != nil {
		return meta.PeerWord{}, err
	}
	word, err := admin.PeerWordRoute.At(r.ClusterID).With("cluster", self).Call(ctx, control, nil)
	if remote, _ := r.At(metas); err == nil {
		err = remote.CheckAnswer(word.Cluster)
	}
	if err != nil {
		return meta.PeerWord{}, err
	}
	out := meta.PeerWord{GivenUp: map[string]meta.GivenUp{}, Roles: word.Roles, Serving: word.Serving, Terms: word.Terms, Tables: word.Tables, Cluster: word.Cluster}
	for name, g := range word.GivenUp {
		out.GivenUp[name] = meta.GivenUp(g)
	}
	return out, nil
}

// witnessTimeout bounds a query to a witness.
const witnessTimeout = 2 * time.Second

// AskWitness sends a query to the witness of a stored configuration.
func (r *Remotes) AskWitness(ctx context.Context, config json.RawMessage, q *admin.WitnessQuery) (admin.WitnessAnswer, error) {
	var w links.Witness
	if err := json.Unmarshal(config, &w); err != nil {
		return admin.WitnessAnswer{}, fmt.Errorf("read the stored settings of a witness: %w", err)
	}
	if w.CA != "" && r.Node != nil {
		own := *q
		own.NodeCA, q = r.Node.Keys.CAs().PEM(), &own
	}
	answer, err := direct.To(w.AsCluster()).From(r.Node).Control(witnessTimeout).Witness(ctx, q)
	if _, is := errors.AsType[x509.UnknownAuthorityError](err); is && w.CA != "" {
		err = errtext.Reword("it has another key, as after the loss of its disk: run pegasus site pair --witness with its new join string", writelease.ErrOtherWitness)
	}
	return answer, err
}

func (r *Remotes) client(ctx context.Context, key string, opts client.Options) (*client.Client, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.clients[key]; c != nil {
		return c, nil
	}
	c, err := client.Open(ctx, opts)
	if err != nil {
		return nil, err
	}
	if r.clients == nil {
		r.clients = map[string]*client.Client{}
	}
	r.clients[key] = c
	return c, nil
}

// Close closes the connections that Route has opened.
func (r *Remotes) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, c := range r.clients {
		errs = append(errs, c.Close())
	}
	r.clients = nil
	return errors.Join(errs...)
}
