package refill

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

func TestOnlyAnEarlierBackupHasLostRows(t *testing.T) {
	backups := [][]Position{{{70, 7}}, {{}, {2, 1}}, {{90, 9}, {4, 2}}, {{}, {6, 3}}, {{}, {7, 4}}, make([]Position, 4)}
	ask := func(_ context.Context, _ string, q *salvage.Query) (*salvage.Answer, error) { // a member's number is its term
		if q.Replica.Member == 0 {
			return nil, errors.New("refused")
		}
		return &salvage.Answer{State: salvage.State{Term: q.Replica.Member}}, nil
	}
	for name, test := range map[string]struct {
		merges [][]admin.MergedReplica
		want   string // for each loss, the backups that it follows
	}{
		"the first recovery": {[][]admin.MergedReplica{{{Member: 2}}}, "[[0 1]]"},
		"an outdated source": {[][]admin.MergedReplica{{{Member: 4}, {Member: 2}, {}}}, "[[0 1 2]]"},
		"two merges":         {[][]admin.MergedReplica{{{Member: 3}}, {{Member: 6}}}, "[[0 1] [0 1 2 3]]"},
		"a silent source":    {[][]admin.MergedReplica{{{}}}, "[[0 1]]"},
		"unknown sources":    {nil, "[[0 1]]"},
	} {
		var got [][]int
		for _, l := range Losses(t.Context(), []admin.LostRanges{{Index: 1, Partitions: 2, Merges: test.merges}}, ask) {
			var earlier []int
			for i, backup := range backups {
				if l.Follows(backup) {
					earlier = append(earlier, i)
				}
			}
			got = append(got, earlier)
		}
		if fmt.Sprint(got) != test.want {
			t.Errorf("%s: got %v, want %s", name, got, test.want)
		}
	}
}
