package server

import (
	"context"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/basics/hedge"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// writersCall goes from a node that archives linked tables to the control plane's leader. Tables are given by id.
const writersCall endpoint.Endpoint[[]int32, map[int32]writers.Live] = "/internal/v1/writers"

func (c *controlPlane) serveWriters(_ context.Context, tables *[]int32) (*map[int32]writers.Live, error) {
	live, err := c.Writers(*tables)
	return &live, misdirected(err)
}

// askWriters returns linker.Options.Writers.
func askWriters(book *node.AddressBook, peers endpoint.Caller) func(context.Context, []int32) (map[int32]writers.Live, error) {
	var leader hedge.Memory
	return func(ctx context.Context, tables []int32) (map[int32]writers.Live, error) {
		list := hedge.List{Memory: &leader, Repeat: true}
		for _, m := range book.Metas() {
			list.Addrs = append(list.Addrs, m.PeerAddr)
		}
		return hedge.First(ctx, list, func(ctx context.Context, addr string) (map[int32]writers.Live, error) {
			live, err := writersCall.Call(ctx, peers, addr, &tables)
			return *live, err
		})
	}
}
