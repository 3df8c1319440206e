package app

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/store"
)

// LockFlag is --lock.
type LockFlag struct {
	cmd    *cobra.Command
	period time.Duration
}

// Add defines the flag.
func (l *LockFlag) Add(cmd *cobra.Command) {
	l.cmd = cmd
	cmd.Flags().DurationVar(&l.period, "lock", 0,
		"make what is written immutable for `TIME`, such as 720h, with S3 Object Lock; nobody can undo that")
}

// Period returns the flag's value for some folders. Without the flag it is before, so that a change of
// another setting does not end the protection unnoticed.
func (l *LockFlag) Period(before store.LockPeriod, urls ...string) (store.LockPeriod, error) {
	period := before
	if l.cmd.Flags().Changed("lock") {
		period = store.LockPeriod(l.period.Round(time.Second) / time.Second)
	}
	if period == 0 && l.period != 0 {
		return 0, Usagef("--lock %v: want 1h or more, or 0 for none", l.period)
	}
	for _, url := range urls {
		if err := period.Check(url); err != nil && !l.cmd.Flags().Changed("lock") {
			return 0, Usagef("%v; add --lock 0 to end the locking", err)
		} else if err != nil {
			return 0, Usagef("--lock: %v", err)
		}
	}
	return period, nil
}

// LockText ends the description of a change.
func LockText(period store.LockPeriod) string {
	if period == 0 {
		return ""
	}
	return fmt.Sprintf(", immutable for %v", period.Duration())
}
