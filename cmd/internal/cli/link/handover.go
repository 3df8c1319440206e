package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// accessFlags adds the credentials for requests that the CLI sends to data nodes.
func accessFlags(cmd *cobra.Command, whose string) *direct.Access {
	a := new(direct.Access)
	cmd.Flags().StringVar(&a.TokenFile, "token-file", "", "`FILE` with the export token of "+whose)
	cmd.Flags().StringVar(&a.CAFile, "ca-file", "", "`FILE` with the CA of the same nodes, which are then reached over TLS")
	return a
}

// riskFlag adds the override of a strict fence.
func riskFlag(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, strings.TrimPrefix(linkrole.OverrideFlag, "--"), false,
		"go ahead although a strict fence cannot rule out TWO WRITERS; only if you know that the other cluster is stopped")
}

// bothClusters completes the help of accessFlags for commands that reach both ends of a link.
const bothClusters = "both clusters' nodes, if the file that the link names is not on this machine"

// remoteOf returns a cluster's description of another one.
func remoteOf(ctx context.Context, c app.Cluster, id uint8) (admin.Remote, error) {
	r, err := handover.RemoteOf(ctx, c, id)
	return r, handoverError(err)
}

// handoverCmd is a command that plans a job of package handover here, and runs it on the cluster.
type handoverCmd struct {
	*handover.Job
	a       *app.App
	c       app.Cluster
	network *handover.Live
}

func withHandover(a *app.App, cmd *cobra.Command, j *handover.Job, access *direct.Access, body func(context.Context, handoverCmd) error) error {
	return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
		info, err := c.Info(ctx)
		if err != nil {
			return err
		}
		if j.RiskTwoWriters && admin.LeaderPredates(ctx, c, metaapi.Version4) {
			j.RiskTwoWriters = false // it has no such guard, and would refuse the field
		}
		network := &handover.Live{
			Timeout: a.Client.Timeout,
			Reach:   func(r admin.Remote) (direct.Options, error) { return a.Reach(r, *access) },
		}
		j.Here, j.Network = admin.Remote{Name: info.Name, ID: info.ID, Meta: a.Client.Meta}, network
		j.By = operator()
		j.Journal = &console{out: a.Stderr}
		j.LoadLink = intake.FollowedLink
		return errors.Join(handoverError(body(ctx, handoverCmd{j, a, c, network})), network.Close())
	})
}

// handoverError gives an error of package handover its exit code.
func handoverError(err error) error {
	switch {
	case errors.Is(err, handover.ErrNoDirection):
		return app.WithCode(app.ExitUsage, err)
	case handover.IsRefused(err):
		return app.WithCode(app.ExitPrecondition, err)
	}
	return err
}

// run starts the job on the cluster, or attaches to the same one if it is running, and waits for it.
// It leaves the result in h.State.
func (h handoverCmd) run(ctx context.Context) error {
	id, err := h.start(ctx)
	if admin.NeedsUpgrade(err) || errcode.Of(err) == errcode.UnknownJobKind {
		if h.Site != nil {
			return app.Preconditionf("site commands need cluster version 3: finalize the upgrade, or name one link with --link: %w", err)
		}
		fmt.Fprintf(h.a.Stderr, "cluster %s is at version 1, so the %s runs in this process: repeat the command if it is interrupted\n", h.Here.Name, h.Kind)
		return h.Run(ctx)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(h.a.Stderr, "job %s runs on cluster %s, and continues if this command is interrupted\n", id, h.Here.Name)
	j, err := h.a.FollowJob(ctx, h.c, id)
	if err == nil && j.Data != nil {
		err = json.Unmarshal(j.Data, &h.State)
	}
	switch {
	case err != nil || j.Phase == string(job.Done):
		return err
	case h.State.Refused:
		return app.Preconditionf("%s", j.Why)
	}
	return fmt.Errorf("job %s: %s", id, j.Why)
}

// runSwitchover is run, at the cluster that takes over if the plan needs that.
func (h handoverCmd) runSwitchover(ctx context.Context, atTarget bool) (err error) {
	if !atTarget || h.To == h.Here.Name {
		return h.run(ctx)
	}
	remotes, err := h.c.Remotes(ctx)
	i := slices.IndexFunc(remotes, func(r admin.Remote) bool { return r.Name == h.To })
	if i < 0 {
		return cmp.Or(err, app.Preconditionf("cluster %s is not linked with this one any more", h.To))
	}
	h.Here = remotes[i]
	if h.c, err = h.a.Connect(h.a.KeysFor(h.Here.Name, h.Here.Meta)); err != nil {
		return err
	}
	return errors.Join(h.run(ctx), h.c.Close())
}

// otherWriters returns, by link, the third cluster that is the writer of its table, which leaves nothing to fail
// over. It asks about all links at once, because that cluster may be silent.
func (h handoverCmd) otherWriters(ctx context.Context, links ...admin.Link) (map[string]error, error) {
	all, err := h.c.Links(ctx)
	if err != nil || h.Force {
		return nil, err
	}
	var asking sync.WaitGroup
	var mu sync.Mutex // guards others
	others := map[string]error{}
	for _, k := range links {
		asking.Go(func() {
			if other, is := errors.AsType[*linkrole.OtherWriterError](h.CheckTakeover(ctx, &k, all)); is && k.Inbound != nil {
				mu.Lock()
				defer mu.Unlock()
				others[k.Name] = other
			}
		})
	}
	asking.Wait()
	return others, nil
}

// start returns the id of the job. A failover replaces one with other options that is still waiting
// for the backlog: that is how --now ends the wait.
func (h handoverCmd) start(ctx context.Context) (string, error) {
	jobs, err := h.c.Jobs(ctx)
	if err != nil {
		return "", err
	}
	for _, j := range slices.DeleteFunc(jobs, func(j admin.Job) bool { return j.Kind != h.Kind || j.Phase != string(job.Running) }) {
		var s handover.Spec
		switch {
		case json.Unmarshal(j.Spec, &s) != nil || s.Link != h.Link || !sameLinks(s.Site, h.Site):
		case s.To == h.To && s.Force == h.Force && s.Now == h.Now && s.RiskTwoWriters == h.RiskTwoWriters && s.Reverts == h.Reverts, s.Site != nil && j.Decided && s.To == h.To:
			return j.ID, nil
		case h.Kind == handover.KindFailover || h.Site != nil && h.Site.Action == handover.KindFailover:
			if err := h.c.CancelJob(ctx, j.ID, "replaced by a failover with other options"); err != nil && !handover.IsRefused(err) {
				return "", err
			}
		}
	}
	j, err := h.c.CreateJob(ctx, "", h.Kind, h.Spec)
	return j.ID, err
}

// sameLinks reports whether a running job does what a command wants for all its links. It may have
// finished with others already.
func sameLinks(running, wanted *handover.SiteSpec) bool {
	return running == nil && wanted == nil || running != nil && wanted != nil && running.Action == wanted.Action &&
		!slices.ContainsFunc(wanted.Links, func(name string) bool { return !slices.Contains(running.Links, name) })
}

// console is the handover.Journal of steps that run in this process. It stores nothing.
type console struct {
	out  io.Writer
	last string
}

func (*console) Enter(context.Context, string, time.Duration, string, any) error  { return nil }
func (*console) Decide(context.Context, string, time.Duration, string, any) error { return nil }

func (c *console) Progress(_, _ int64, _, why string) {
	if why != c.last {
		c.last = why
		fmt.Fprintln(c.out, why)
	}
}

func (c *console) Retrying(err error) {
	if err != nil {
		c.Progress(0, 0, "", "retrying after: "+err.Error())
	}
}
