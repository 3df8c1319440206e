package applier

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// loadPatience is how long an applier stands in front of the record of a load before it says so.
const loadPatience = 10 * time.Second

// loadPoll is the pause between two looks.
const loadPoll = 200 * time.Millisecond

// follow returns once the target partitions take part in a bulk load whose record is at hand: from then on they keep what comes behind it apart from
// its rows, so the stream can go on while these are brought.
func (a *Applier) follow(ctx context.Context, r *stream.Record) trouble {
	l, err := r.Load()
	if err != nil {
		return trouble{Unreadable, err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, loadPatience)
	defer cancel()
	for ended := false; ; {
		passes, err := a.passes(ctx, &l)
		switch {
		case passes:
			return trouble{}
		case err == nil && a.opts.Load == nil:
			err = ErrNoLoad
		case err == nil && ended:
			err = fmt.Errorf("%w: the load has ended here, but a partition does not have its rows", ErrNoLoad)
		case err == nil:
			ended, err = a.opts.Load(ctx, &l)
		}
		if errors.Is(err, ErrNoLoad) {
			return trouble{Gap, fmt.Sprintf("the source ingested a bulk load from %s, whose rows must be fetched from its nodes: %v", l.From, err)}
		}
		select {
		case <-time.After(loadPoll):
		case <-ctx.Done():
			why := fmt.Sprintf("the source ingested a bulk load from %s, which is about to start here", l.From)
			if err != nil {
				why += ": " + err.Error()
			}
			return trouble{Loading, why}
		}
	}
}

// passes says whether all target partitions may go on behind a load.
func (a *Applier) passes(ctx context.Context, l *stream.Load) (bool, error) {
	holders := position.Shape{Sources: a.splitter.Sources(), Targets: a.opts.Shape.Targets}.Holders(a.opts.Source.Partition)
	held, err := a.opts.Target.Positions(ctx, a.opts.Source, holders)
	if err != nil {
		return false, err
	}
	for _, q := range holders {
		if s := held[q]; !s.Passes(l) {
			return false, nil
		}
	}
	return true, nil
}
