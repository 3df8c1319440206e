package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// upgrade is a rolling upgrade that goes back and forth, so that old and new nodes stay mixed.
type upgrade struct{ old, current string } // binaries

func prepareUpgrade(ctx context.Context, o Options) (*upgrade, error) {
	old, err := harness.BuildRelease(ctx, o.From)
	if err != nil {
		return nil, err
	}
	current, err := buildServer(ctx, o.Dir, false, o.Race)
	return &upgrade{old: old, current: current}, err
}

// decks replaces the faults that need fail points, which a release lacks.
func (u *upgrade) decks(all []deck) []deck {
	all = slices.DeleteFunc(all, func(d deck) bool { return d.name == "process" || d.name == "clock" })
	return append(all, deck{
		name: "process", pause: time.Second, vary: 2 * time.Second,
		cards: slices.Concat(
			repeat(3, card{"change the release of one", u.change}),
			repeat(2, card{"stop one", stopOne}),
			[]card{{"kill one", killSome(1)}, {"stop in bursts", stopInBursts}},
		),
	})
}

// change restarts a node with the other binary, unless it is the last one with its own.
func (u *upgrade) change(_ context.Context, r *run, rng *rand.Rand) string {
	for {
		n := r.pick(rng)
		if slices.ContainsFunc(r.cluster.nodes, func(other *node) bool { return other != n && u.isOld(other) == u.isOld(n) }) {
			to, name := u.old, r.opts.From
			if u.isOld(n) {
				to, name = u.current, "this tree"
			}
			u.restart(r, n, to)
			return names(n) + " to " + name
		}
	}
}

func (u *upgrade) isOld(n *node) bool { return cmp.Or(n.Binary, u.old) == u.old }

func (u *upgrade) restart(r *run, n *node, binary string) {
	if !n.Terminate(time.Minute) {
		r.complain(fmt.Sprintf("node %d had not stopped a minute after SIGTERM", n.id))
	}
	n.Binary = binary
	r.up(n)
}

// finish upgrades the remaining nodes and finalizes under the load. Then it kills all nodes, so that
// they have to open the new formats.
func (u *upgrade) finish(ctx context.Context, r *run) {
	for _, n := range r.cluster.nodes {
		if u.isOld(n) {
			u.restart(r, n, u.current)
			r.recover(ctx)
		}
	}
	err := testenv.Retry(ctx, time.Minute, func(ctx context.Context) error {
		_, err := harness.Output(exec.CommandContext(ctx, u.current, "cluster", "upgrade", "finalize", "--yes", "--meta", strings.Join(r.cluster.Metas(), ",")))
		return err
	})
	if err != nil {
		r.complain(fmt.Sprintf("the upgrade could not be finalized: %v", err))
	}
	killAll(ctx, r, nil)
	r.recover(ctx)
}
