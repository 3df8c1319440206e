package client

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

// uneven is a cluster with a row whose leader, node 0, is the farthest node. Node 2 is the nearest.
type uneven struct {
	*distant
	t       *testing.T
	row     []byte // its hash key, sort key and value
	actions [3]atomic.Pointer[clienttest.Action]
	served  []int        // the nodes of the attempts
	applied atomic.Int64 // if not 0, the index that node 2 reports
}

// lagging replaces the index that a node reports.
type lagging struct {
	conn
	applied *atomic.Int64
}

func (l lagging) Call(ctx context.Context, x exchange) error {
	err := l.conn.Call(ctx, x)
	if answer, ok := x.result.(*wire.VersionResponse); ok && l.applied.Load() != 0 {
		answer.Version = l.applied.Load()
	}
	return err
}

// onUneven runs a test after the first survey.
func onUneven(t *testing.T, test func(*testing.T, *uneven)) {
	synctest.Test(t, func(t *testing.T) {
		u := &uneven{distant: newDistant(t), t: t, row: []byte("h")}
		if err := u.table.Set(t.Context(), u.row, u.row, u.row); err != nil {
			t.Fatal(err)
		}
		near := u.table.client.metas.pool.node(u.Nodes()[2])
		near.conn = lagging{near.conn, &u.applied}
		u.table.client.opts.Observer.Attempt = func(_ context.Context, a Attempt) {
			u.served = append(u.served, slices.Index(u.Nodes(), a.Addr))
		}
		u.SetFault(func(r clienttest.Request) clienttest.Action {
			if a := u.actions[r.Server].Load(); a != nil && !r.Meta {
				return *a
			}
			return clienttest.Action{Delay: roundTrip >> r.Server}
		})
		u.expect(u.get(), 0)
		u.readFor(time.Second)
		u.expect(u.get(), 2)
		test(t, u)
	})
}

func (u *uneven) get() error {
	value, err := u.table.Stale().Get(u.t.Context(), u.row, u.row)
	if err == nil && !slices.Equal(value, u.row) {
		u.t.Errorf("read %q", value)
	}
	return err
}

func (u *uneven) readFor(d time.Duration) {
	for start := time.Now(); time.Since(start) < d; u.served = nil {
		if err := u.get(); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u *uneven) expect(err error, nodes ...int) {
	u.t.Helper()
	if err != nil || !slices.Equal(u.served, nodes) {
		u.t.Errorf("attempts at nodes %v, want %v: %v", u.served, nodes, err)
	}
	u.served = nil
}

func TestOnlyStaleReadsGoToTheNearestReplica(t *testing.T) {
	onUneven(t, func(t *testing.T, u *uneven) {
		ctx := t.Context()
		for node, r := range map[int]interface {
			Get(context.Context, []byte, []byte) ([]byte, error)
			MultiGet(context.Context, []byte, [][]byte, ReadOptions) ([]KeyValue, bool, error)
			MultiGetRange(context.Context, []byte, SortKeyRange, ReadOptions) ([]KeyValue, bool, error)
			BatchGet(context.Context, []Key) ([][]byte, error)
		}{0: u.table, 2: u.table.Stale()} {
			_, err := r.Get(ctx, u.row, u.row)
			u.expect(err, node)
			_, _, err = r.MultiGet(ctx, u.row, [][]byte{u.row}, ReadOptions{})
			u.expect(err, node)
			_, _, err = r.MultiGetRange(ctx, u.row, SortKeyRange{}, ReadOptions{})
			u.expect(err, node)
			_, err = r.BatchGet(ctx, []Key{{u.row, u.row}})
			u.expect(err, node)
		}
		u.expect(u.table.Update(ctx, u.row, u.row, func(*Current) (bool, error) { return false, nil }), 0)
		u.actions[0].Store(&clienttest.Action{Delay: roundTrip / 8})
		u.readFor(surveyGap)
		u.expect(u.get(), 0)
	})
}

func TestStaleReadFallsBackToTheLeader(t *testing.T) {
	for name, action := range map[string]clienttest.Action{
		"silent": clienttest.Ignore, "disconnected": clienttest.CutBefore, "garbled": {Garble: true},
		"split": clienttest.Answer(wire.ErrParentPartitionMisused), "fenced": clienttest.Answer(wire.ErrOperationDisabled),
	} {
		t.Run(name, func(t *testing.T) {
			onUneven(t, func(t *testing.T, u *uneven) {
				u.actions[2].Store(&action)
				start := time.Now()
				if u.expect(u.get(), 2, 0); time.Since(start) > u.table.client.opts.AttemptTimeout/2 {
					t.Errorf("took %v", time.Since(start))
				}
				u.expect(u.get(), 0)
				u.readFor(maxStaleness)
				u.expect(u.get(), 1)
				u.actions[2].Store(nil)
				u.readFor(maxStaleness)
				u.expect(u.get(), 2)
			})
		})
	}
}

func TestStaleReadsLeaveAFollowerThatMayBeBehind(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *uneven){
		"lagging": func(_ *testing.T, u *uneven) {
			u.applied.Store(1)
			u.readFor(maxStaleness)
			u.expect(u.get(), 1)
		},
		"not surveyed": func(_ *testing.T, u *uneven) {
			<-time.After(maxStaleness)
			u.expect(u.get(), 0)
		},
		"restarted": func(_ *testing.T, u *uneven) {
			u.StopNode(2)
			u.expect(u.StartNode(2))
			synctest.Wait()
			u.expect(u.get(), 2, 0)
		},
		"its leader reports no index": func(_ *testing.T, u *uneven) {
			u.SetFault(func(r clienttest.Request) clienttest.Action {
				return clienttest.Action{Delay: roundTrip >> r.Server, Skip: r.Server == 0 && r.Name == wire.RPCGetVersion}
			})
			u.readFor(surveyGap)
			u.expect(u.get(), 0)
		},
	} {
		t.Run(name, func(t *testing.T) { onUneven(t, test) })
	}
}

func TestStaleReadsFailWhenOnlyTheLeaderRefuses(t *testing.T) {
	for want, action := range map[error]clienttest.Action{
		ErrDenied: clienttest.Answer(wire.ErrACLDeny), ErrDisabled: clienttest.Answer(wire.ErrOperationDisabled), ErrUnavailable: clienttest.Ignore,
	} {
		onUneven(t, func(t *testing.T, u *uneven) {
			u.actions[0].Store(&action)
			var err error
			for start := time.Now(); err == nil && time.Since(start) < maxStaleness; {
				err = u.get()
			}
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}
