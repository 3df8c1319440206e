package server

import (
	"context"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// silentButLeader answers calls to one address only.
type silentButLeader struct{}

func (silentButLeader) Call(ctx context.Context, addr, _ string, _, answer any) error {
	if addr != "leader:1" {
		<-ctx.Done()
		return ctx.Err()
	}
	answer.(*access.Snapshot).Tag = "new"
	return nil
}

func TestGrantsPassASilentMember(t *testing.T) {
	book, err := node.OpenAddressBook(node.Dir(t.TempDir()), nil)
	testenv.Must(t, err)
	book.ConfigureMetas([]metaapi.NodeAddr{{Node: 1, PeerAddr: "silent:1"}, {Node: 2, PeerAddr: "leader:1"}})
	g := &grants{book: book, peers: silentButLeader{}, security: &security{guard: guard.New(config.DefaultServer(), guard.Options{})}}
	testenv.Must(t, g.renewSnapshot(t.Context()))
	if got := g.security.guard.Snapshot().Tag; got != "new" {
		t.Errorf("tag %q", got)
	}
}
