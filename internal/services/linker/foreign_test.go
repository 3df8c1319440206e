package linker

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
)

func TestWhoseGenerationItIs(t *testing.T) {
	const generation = 1_800_000_000
	gone := errors.New("no answer")
	for name, c := range map[string]struct {
		continues     bool
		err           error
		closedSeconds uint64
		foreign       bool
	}{
		"the source continues its stream":     {continues: true, foreign: true},
		"the source has begun another":        {closedSeconds: generation + 60},
		"a lost source went on after it":      {err: gone, closedSeconds: generation + 60, foreign: true},
		"a lost source may have begun it":     {err: gone, closedSeconds: generation + 1},
		"nothing is known of the lost source": {err: gone},
	} {
		asked := 0
		j := &foreignJudge{
			continues: func(context.Context) (bool, error) { asked++; return c.continues, c.err },
			closed:    func(context.Context) hlc.Timestamp { return hlc.Timestamp(c.closedSeconds * 1e6) },
			log:       slog.New(slog.DiscardHandler),
		}
		for range 100 {
			if j.IsForeign(t.Context(), generation) != c.foreign {
				t.Fatalf("%s: want foreign %v", name, c.foreign)
			}
		}
		if asked > 10 {
			t.Errorf("%s: the source was asked %d times", name, asked)
		}
	}
}
