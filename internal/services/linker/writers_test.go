package linker

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

func TestPeerIsSilentUnlessTheControlPlaneAnswers(t *testing.T) {
	version, answer, failure := metaapi.Version5, map[int32]writers.Live(nil), errors.New("no leader")
	l := &Linker{opts: Options{
		Logger: slog.New(slog.DiscardHandler), ClusterVersion: func() metaapi.ClusterVersion { return version },
		Writers: func(_ context.Context, q writers.Query) (map[int32]writers.Live, error) {
			if !slices.Equal(q.Tables, []int32{1}) || q.Age != time.Minute {
				t.Errorf("the control plane is asked %+v", q)
			}
			return answer, failure
		},
	}}
	archived, standby := metaapi.Stream{Standing: true}, writers.Other{Cluster: "rome"}
	l.tables.Store(&[]metaapi.Table{
		{ID: 1, Streams: []metaapi.Stream{archived, {}}},
		{ID: 2, Streams: []metaapi.Stream{archived, {Feed: new(metaapi.Feed)}}, OtherWriter: standby},
	})
	check := func(want map[int32]writers.Live) {
		t.Helper()
		if got := l.liveWriters(t.Context(), writers.Query{Tables: []int32{1, 2, 3}, Age: time.Minute}); !maps.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	check(map[int32]writers.Live{1: {Silent: writers.Unnamed}, 2: {Other: standby}})
	answer, failure = map[int32]writers.Live{1: {}}, nil
	check(map[int32]writers.Live{1: {}, 2: {Other: standby}})
	version = metaapi.Version4
	check(nil)
}
