package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// applyMembers passes meta.members on, at the start and after a reload.
func (s *Server) applyMembers(cfg config.Server) {
	var addrs []metaapi.NodeAddr
	for _, m := range cfg.Meta.Members {
		addrs = append(addrs, metaapi.NodeAddr{Node: keys.NodeID(m.ID), PeerAddr: m.Peer, ClientAddr: m.Client})
	}
	s.book.ConfigureMetas(addrs)
	if s.member != nil {
		_, peers := splitMembers(cfg)
		s.member.SetPeers(peers)
	}
}

// splitMembers divides meta.members into this node and the others.
func splitMembers(cfg config.Server) (self config.Member, peers []metagroup.Peer) {
	for _, m := range cfg.Meta.Members {
		if m.ID == cfg.Node.ID {
			self = m
		} else {
			peers = append(peers, metagroup.Peer{Node: keys.NodeID(m.ID), Addr: m.Peer, ClientAddr: m.Client})
		}
	}
	return self, peers
}

// metas are the addresses that clients have of this cluster's control plane.
func (s *Server) metas() (list []string) {
	for _, m := range s.book.Metas() {
		if !slices.Contains(list, m.ClientAddr) {
			list = append(list, m.ClientAddr)
		}
	}
	return list
}

// metaPeers lists the members of the control plane for a call to its leader.
func metaPeers(book *node.AddressBook, leader *hedge.Memory) hedge.List {
	list := hedge.List{Memory: leader, Repeat: true}
	for _, m := range book.Metas() {
		list.Addrs = append(list.Addrs, m.PeerAddr)
	}
	return list
}

// resolver finds nodes for the transport, including members that were added while this node ran.
type resolver struct{ s *Server }

// PeerAddr implements transport.Resolver.
func (r resolver) PeerAddr(id keys.NodeID) (string, bool) {
	if addr, ok := r.s.book.PeerAddr(id); ok || r.s.member == nil {
		return addr, ok
	}
	addr := r.s.member.Addr(id).PeerAddr
	return addr, addr != ""
}

// bindPoll is the pause between two attempts of bindClusterID.
const bindPoll = 200 * time.Millisecond

// bindClusterID ties the data directory of a member to the cluster id in its replica, once that is
// there. It fails if the node is configured for another one. Data nodes do this by heartbeat.
func (s *Server) bindClusterID(ctx context.Context) error {
	for {
		if stored, err := (metagroup.Store{Host: s.host}).Cluster(); err == nil && stored.ID != 0 {
			err = errors.Join(s.identity.BindClusterID(stored.ID), s.identity.CheckClusterID(uint8(s.cfg.Cluster.ID)))
			if err == nil {
				return nil
			}
			if errors.Is(err, node.ErrForeign) {
				return fmt.Errorf("node.data_dir: %s: %w", s.cfg.Node.DataDir, err)
			}
			s.log.Debug("cluster id not recorded yet", "error", err)
		}
		if retry.Sleep(ctx, bindPoll) != nil {
			return nil
		}
	}
}
