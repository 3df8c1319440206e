package meta

import (
	"log/slog"
)

// discarding runs a command, and discards the rows that it stages.
func (s *Service) discarding(run func(*tx)) outcome {
	return s.view(func(l *leading) outcome {
		quiet, shared := *l, *l.tenure // commands log what they stage as done
		quiet.tenure, shared.log = &shared, slog.New(slog.DiscardHandler)
		run(&tx{l: &quiet, now: s.opts.Now(), index: map[string]int{}})
		return done
	})
}
