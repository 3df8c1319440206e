package link

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
)

// wording shows times as the other commands do.
var wording = diagnosis.Wording{Stamp: app.Stamp, StampMillis: app.StampMillis}

// WhyView is what `pegasus link why` prints.
type WhyView []admin.Diagnosis

func (v WhyView) Table() render.Table {
	t := render.Table{}
	for i := range v {
		d := &v[i]
		head := "keeps up"
		if d.Stage != "" {
			head = "blocked at: " + d.Stage
		}
		add := func(name, text string) {
			for line := range strings.Lines(text) {
				t.Rows, name = append(t.Rows, []string{name, strings.TrimSuffix(line, "\n")}), ""
			}
		}
		lag := fmt.Sprintf("%.1f s", float64(d.LagMS)/1000)
		if d.LagUnknown {
			lag = "unknown"
		}
		add(d.From+" to "+d.To, head+", lag "+lag)
		add("  cause", d.What)
		add("  fix", d.Fix)
		for _, f := range d.Also {
			add("  "+f.Severity, f.What)
			if f.Fix != d.Fix {
				add("  fix", f.Fix)
			}
		}
		add("  writer", strings.Join(d.Writers, ", "))
		var parts []string
		for _, s := range linkverdict.Pipeline {
			if n, ok := d.Behind[s]; ok {
				parts = append(parts, fmt.Sprintf("%s %d", s, n))
			}
		}
		add("  backlog", strings.Join(parts, ", "))
		add("  Kafka from here", d.Broker)
	}
	return t
}

func newLinkWhyCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "why LINK",
		Short:   "Diagnose why a link is blocked or lagging, and suggest a fix",
		Long:    "Diagnose why a link is blocked or lagging. Exits with status 10 if it is, or if its table has two writers or none.",
		Example: "  pegasus link why users-to-rome",
		Args:    cobra.ExactArgs(1),
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
			v, err := why(ctx, a, c, args[0], true)
			if err != nil {
				return err
			}
			if err := a.Out.Print(v); err != nil {
				return err
			}
			for i := range v {
				if v[i].Stage != "" {
					return app.ErrUnhealthy
				}
			}
			return nil
		}),
	}
}

// why asks all clusters that the link's table is linked with. Unless it is thorough, it asks Kafka only
// about a direction that is held up, and briefly.
func why(ctx context.Context, a *app.App, c app.Cluster, name string, thorough bool) (v WhyView, _ error) {
	here, shown, err := ownSite(ctx, c, name)
	if err != nil {
		return nil, err
	}
	here.Flag = linkverdict.MetaFlag(a.Client.Meta)
	others, err := askSites(ctx, a, c, sharingTables(here.Links, shown), name)
	if err != nil {
		return nil, err
	}
	for _, d := range judgeLink(here, others, name) {
		found := wording.Diagnose(d)
		switch {
		case d.Near.Feed:
		case thorough:
			found.Broker = brokerFromHere(ctx, c, d.Source.Link, d.Target.Link)
		case found.Stage != "":
			briefly, cancel := context.WithTimeout(ctx, peerTimeout)
			found.Broker = brokerFromHere(briefly, c, d.Source.Link, d.Target.Link)
			cancel()
		}
		v = append(v, found)
	}
	return v, nil
}

// linkAt asks another cluster for its part of a link.
func linkAt(ctx context.Context, a *app.App, far admin.Remote, name string) (admin.Link, error) {
	cfg := a.KeysFor(far.Name, far.Meta)
	cfg.Timeout = peerTimeout
	control, err := a.Connect(cfg)
	if err != nil {
		return admin.Link{}, err
	}
	k, err := control.Link(ctx, name)
	return k, errors.Join(err, control.Close())
}

// brokerFromHere asks Kafka for the topic, as far as this machine may.
func brokerFromHere(ctx context.Context, here app.Cluster, source, target admin.Link) string {
	var c *links.StreamConfig
	partitions := 0
	switch {
	case source.Stream != nil:
		c, _ = links.ParseStreamConfig(source.Stream.Config) // what a newer build has added is not understood here
		if source.Out != nil {
			partitions = source.Out.Partitions
		}
	case target.Inbound != nil:
		if in, err := links.ParseInboundConfig(target.Inbound.Config); err == nil {
			c, partitions = &links.StreamConfig{Kafka: in.Kafka, Topic: in.Topic}, int(in.SourcePartitions)
		}
	}
	if c == nil {
		return ""
	}
	info, err := here.Info(ctx)
	if err != nil {
		return err.Error()
	}
	began := time.Now()
	warnings, err := linkplan.CheckTopic(ctx, c, partitions, info.ClusterVersion)
	took := time.Since(began).Round(time.Millisecond)
	switch {
	case err != nil:
		return err.Error()
	case len(warnings) > 0:
		return fmt.Sprintf("reachable in %s; %s", took, strings.Join(warnings, "; "))
	}
	return fmt.Sprintf("reachable in %s, and the topic is configured correctly", took)
}

// peerTimeout is how long the other cluster may take to answer a diagnosis.
const peerTimeout = 2 * time.Second
