package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

func TestPendingQueryIsRepeatedForTheSameRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ask := awaitWriters(func(_ context.Context, q writers.Query) (map[int32]writers.Live, error) {
			waited := time.Since(start)
			if q.Age != time.Minute+waited {
				t.Errorf("after %v, the age is %v", waited, q.Age)
			}
			return map[int32]writers.Live{1: {}, 2: {Pending: waited < time.Second}}, nil
		})
		if live, err := ask(t.Context(), writers.Query{Age: time.Minute}); err != nil || len(live) != 2 || live[2].Pending {
			t.Errorf("%+v, %v", live, err)
		}

		start = time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if live, err := ask(ctx, writers.Query{Age: time.Minute}); !errors.Is(err, context.DeadlineExceeded) || live != nil {
			t.Errorf("%+v, %v", live, err)
		}
	})
}
