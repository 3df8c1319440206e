package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// podServiceVariable is the DNS name of the Helm chart's Service.
const podServiceVariable = "POD_SERVICE"

// A pod is released once no majority has needed it for releaseAfter, which outlasts an election.
const (
	releaseAfter = 30 * time.Second
	releasePause = time.Second
)

// podStop is safe-to-stop as a preStop hook. Kubernetes stops the node when the hook ends, whatever
// its exit status, so the only way to refuse is to keep waiting.
type podStop struct {
	cluster       admin.Cluster
	node          uint32
	addr, service string
	lookup        func(ctx context.Context, host string) ([]string, error)
}

// isPodHook reports whether the command is the chart's hook. No flag says so, because older images would refuse it.
func isPodHook(a *app.App, args []string, wait time.Duration) bool {
	return os.Getenv(podServiceVariable) != "" && slices.Equal(args, []string{"self"}) && wait > 0 && a.WaitTimeout <= 0
}

func newPodStop(c admin.Cluster, node uint32) podStop {
	return podStop{c, node, os.Getenv(config.EnvPrefix + "ADVERTISE_DATA"), os.Getenv(podServiceVariable), net.DefaultResolver.LookupHost}
}

// hold repeats a failed check for as long as a majority needs the node.
func (p podStop) hold(ctx context.Context, wait time.Duration, check func(time.Duration) error) error {
	err := check(wait)
	for needed := time.Now(); err != nil && time.Since(needed) < releaseAfter && retry.Sleep(ctx, releasePause) == nil; {
		if !p.needed(ctx) {
			err = check(0)
			continue
		}
		err = check(wait)
		needed = time.Now()
	}
	return err
}

func (p podStop) needed(ctx context.Context) bool {
	_, err := p.lookup(ctx, p.service)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return false // uninstalled: the last pods would wait for each other
	}
	if survey, err := health.TakeSurvey(ctx, p.cluster); err == nil {
		return survey.MajorityNeeds(p.node)
	}
	status, err := p.cluster.Probe(ctx, p.addr)
	return err == nil && health.MajorityMayNeed(status)
}
