package server

import (
	"context"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/server/memory"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// readFacts gathers the facts of pegasus status for the web console and the metrics. Suggested commands address metas.
func readFacts(ctx context.Context, control func(timeout time.Duration) *admin.HTTP, metas []string) (*overview.Facts, error) {
	f := &overview.Facts{Flag: linkverdict.MetaFlag(metas), Stamp: func(t time.Time) string { return t.UTC().Format(time.DateTime) }}
	asking, ctx := errgroup.WithContext(ctx)
	asking.Go(func() error {
		f.Protection, f.ProtectionErr = control(relayTimeout).RecentProtection(ctx)
		return nil // the answers report this error
	})
	asking.Go(func() error {
		own := control(ownTimeout)
		survey, err := health.TakeSurvey(ctx, own)
		if err == nil {
			f.Health = diagnosis.HealthFor(ctx, survey, own, func(string) string { return f.Flag })
			f.NodeLosses, f.Usage = survey.NodeLosses(), survey.Usage()
		}
		return err
	})
	return f, asking.Wait()
}

// checkStatus returns the check behind the metrics of findings.
func checkStatus(control func(timeout time.Duration) *admin.HTTP, sec *security) func(context.Context) ([]admin.Finding, error) {
	return func(ctx context.Context) ([]admin.Finding, error) {
		f, err := readFacts(ctx, control, nil)
		if err != nil {
			return nil, err
		}
		lacking, err := sec.compareWithPair(ctx, control(surveyTimeout))
		all := f.Findings(lacking...)
		silent := slices.ContainsFunc(all, func(f admin.Finding) bool { return f.Code == linkverdict.Unreachable })
		if err != nil && !silent {
			all = append(all, admin.Finding{Code: health.CodeUnknown, Severity: admin.SeverityAtRisk, Subject: "standby", What: err.Error()})
		}
		return all, nil
	}
}

// usableCores is read at the start of the process, because a node may later raise GOMAXPROCS.
var usableCores = runtime.GOMAXPROCS(0)

// processUsage measures this process.
func processUsage(node uint32, started time.Time) *admin.NodeUsage {
	u := &admin.NodeUsage{
		Node: node, Started: started.UTC(), UptimeSeconds: time.Since(started).Seconds(),
		CPUSeconds: cpuSeconds() * float64(runtime.GOMAXPROCS(0)), Cores: usableCores, ResidentBytes: uint64(memory.ResidentBytes()),
	}
	if total, err := config.MachineMemory(); err == nil {
		u.MemoryBytes = total
	}
	return u
}
