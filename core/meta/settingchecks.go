package meta

import (
	"context"
	"encoding/json"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// SettingChecks refuse settings that can never work, for reasons outside the cluster. The leader calls
// them without its lock, on valid requests and their dry runs. They may take a few seconds.
type SettingChecks interface {
	// Schedule is asked when one is set or resumed. An error with the code errcode.RestoredSchedule
	// says that it is a copy of another cluster's.
	Schedule(ctx context.Context, c *job.Schedule) error
	Stream(ctx context.Context, s *admin.LinkStream) error
	Job(ctx context.Context, kind string, spec json.RawMessage) error
}

// checkSetting returns the outcome of a check, if the command would otherwise succeed.
func (s *Service) checkSetting(command func(*tx) outcome, check func(SettingChecks) error) outcome {
	if s.opts.SettingChecks == nil {
		return done
	}
	valid := false
	s.discarding(func(tx *tx) { valid = command(tx).ok() })
	if !valid {
		return done // the command will say why not
	}
	return refusedSetting(check(s.opts.SettingChecks))
}

func refusedSetting(err error) outcome {
	if err == nil {
		return done
	}
	out := failed(wire.ErrInvalidState, "%v", err)
	out.cause = errcode.UnusableFolder
	return out
}

// unlessRefused returns a command, or one that only gives the refusal.
func unlessRefused[R any](checked outcome, command func(*tx) (R, outcome)) func(*tx) (R, outcome) {
	if checked.ok() {
		return command
	}
	return func(*tx) (zero R, _ outcome) { return zero, checked }
}
