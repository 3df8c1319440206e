package create

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/keys"
)

func TestPollPause(t *testing.T) {
	for waited, want := range map[time.Duration]time.Duration{
		0: askAtMostEvery, time.Second: 100 * time.Millisecond, 10 * time.Second: askEvery, 100 * time.Second: time.Second, time.Hour: askAtLeastEvery,
	} {
		if got := pollPause(waited); got != want {
			t.Errorf("after %s: %s, want %s", waited, got, want)
		}
	}
}

// slowCheckpoints is a cluster whose nodes finish their checkpoints at the given times.
type slowCheckpoints struct {
	Cluster
	readyAt map[keys.NodeID]time.Time
}

func (c slowCheckpoints) Ask(_ context.Context, node keys.NodeID, _ *Question) (*Answer, error) {
	return &Answer{Parts: []Part{{Ready: !time.Now().Before(c.readyAt[node])}}}, nil
}

// Only the node of the last backup can make the next one incremental, so it is awaited longer.
func TestFindAwaitsTheNodeOfTheLastBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const patience = 5 * time.Second
		for takes, want := range map[time.Duration]int{4 * patience: 2, time.Hour: 1} {
			now := time.Now()
			c := slowCheckpoints{readyAt: map[keys.NodeID]time.Time{1: now, 2: now.Add(takes), 3: now.Add(time.Hour)}}
			p := &part{there: map[keys.NodeID][]File{}, last: &backedUp{Partition: manifest.Partition{Node: 2}}}
			d := &drive{
				w: &Worker{Cluster: c, Patience: patience}, parts: []*part{p},
				byID: map[keys.PartitionID]*part{p.id: p}, heard: map[keys.NodeID]time.Time{},
			}
			err := d.find(t.Context(), map[keys.PartitionID][]keys.NodeID{p.id: {1, 2, 3}})
			if waited := time.Since(now); err != nil || len(p.there) != want || waited > min(takes, lastCopyPatience*patience)+time.Second {
				t.Errorf("node 2 takes %s: found %d checkpoints after %s: %v", takes, len(p.there), waited, err)
			}
		}
	})
}
