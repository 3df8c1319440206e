package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// The stages that a row goes through, in order.
const (
	stageLog     = "log read" // the source's leader reads its log
	stageProduce = "produce"  // it hands records to Kafka
	stageBroker  = "broker"   // Kafka stores them
	stageFetch   = "fetch"    // the target's node reads the topic
	stageApply   = "apply"    // the target's partitions store the rows
	stageSeed    = "seed"     // rows come from the source's nodes
	stageLoad    = "load"     // the target takes in a bulk load that the source has had
	StageWrite   = "write"    // the source takes clients' writes
)

// linkDiagnosis is which stage holds one direction of a link up.
type linkDiagnosis struct {
	Link string `json:"link"`
	From string `json:"from"`
	To   string `json:"to"`
	// Stage is "" where nothing holds it up.
	Stage string `json:"stage,omitempty"`
	What  string `json:"what"`
	Fix   string `json:"fix,omitempty"`
	// Behind are the entries that the partition which is furthest behind has before each stage, as far as both sides say.
	Behind map[string]uint64 `json:"behind_entries,omitempty"`
	LagMS  int64             `json:"lag_ms"`
	// Broker is how Kafka looks from here.
	Broker string `json:"broker,omitempty"`
}

// WhyView is what `pegasus link why` prints.
type WhyView []linkDiagnosis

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
		add(d.From+" to "+d.To, fmt.Sprintf("%s, lag %.1f s", head, float64(d.LagMS)/1000))
		add("  cause", d.What)
		add("  fix", d.Fix)
		var parts []string
		for _, s := range []string{stageLog, stageProduce, stageFetch, stageApply} {
			if n, ok := d.Behind[s]; ok {
				parts = append(parts, fmt.Sprintf("%s %d", s, n))
			}
		}
		add("  backlog", strings.Join(parts, ", "))
		add("  Kafka from here", d.Broker)
	}
	return t
}

// enoughLagMS is the lag up to which a link keeps up: an idle one has about a second, and reports are a second old.
const enoughLagMS = 3000

// diagnose names the stage that holds one direction up. out is the side that publishes and in the one that receives, nil where a cluster cannot be
// asked.
func diagnose(out, in *admin.LinkSide) (d linkDiagnosis) {
	for _, s := range []*admin.LinkSide{out, in} {
		if s == nil || s.Worst == nil || s.State == admin.LinkRunning {
			continue
		}
		if s.State == admin.LinkPaused {
			d.Stage, d.What, d.Fix = stageLog, "the link is paused: "+s.Paused, "pegasus link resume {link} --meta {source}"
			if s == in {
				d.Stage, d.Fix = stageApply, "pegasus link resume {link} --meta {target}"
			}
		} else {
			cure := cureOf(s.Worst)
			d.Stage, d.What, d.Fix = cmp.Or(cure.stage, stageApply), fmt.Sprintf("partition %d is %s: %s", s.Worst.Partition, s.State, s.Worst.Why), cure.Fix
		}
		d.LagMS = s.LagMS
		return d
	}
	if in == nil || out == nil {
		d.What = "one cluster is unreachable, so this diagnosis covers only the other"
		if in != nil {
			d.LagMS = in.LagMS
		}
		return d
	}
	return slowest(out, in)
}

// slowest compares how far each stage of the partition has come that is furthest behind.
func slowest(out, in *admin.LinkSide) (d linkDiagnosis) {
	if d.LagMS = in.LagMS; in.Worst == nil || d.LagMS < enoughLagMS {
		d.What = "every stage keeps up"
		return d
	}
	var from *admin.LinkReport
	for i := range out.Reports {
		if out.Reports[i].Partition == in.Worst.Partition {
			from = &out.Reports[i]
		}
	}
	if from == nil {
		d.What = fmt.Sprintf("the source has no report for partition %d", in.Worst.Partition)
		return d
	}
	less := func(a, b uint64) uint64 { return max(a, b) - b }
	written := from.Index + from.BehindEntries
	d.Behind = map[string]uint64{
		stageLog: less(written, max(from.ReadIndex, from.Index)), stageProduce: less(from.ReadIndex, from.Index),
		stageFetch: less(from.Index, max(in.Worst.ReadIndex, in.Worst.Index)), stageApply: less(in.Worst.ReadIndex, in.Worst.Index),
	}
	fixes := map[string]string{
		stageLog:     fmt.Sprintf("node %d of the source reads its log more slowly than clients write: check its CPU and disk, and the link's rate_bytes", from.Node),
		stageProduce: "Kafka accepts records too slowly: check the load of the brokers, the network, and the link's batch_bytes and compression",
		stageFetch:   fmt.Sprintf("node %d of the target reads the topic more slowly than it grows: check the network and the load of the brokers", in.Worst.Node),
		stageApply:   "the target applies rows more slowly than they arrive: check its disks, its CPU and limits.link_bytes_per_second",
	}
	most := uint64(0)
	for _, s := range []string{stageLog, stageProduce, stageFetch, stageApply} {
		if d.Behind[s] > most {
			most, d.Stage, d.Fix = d.Behind[s], s, fixes[s]
		}
	}
	d.What = fmt.Sprintf("partition %d has a backlog of %d entries at this stage", in.Worst.Partition, most)
	if most == 0 {
		d.Stage, d.What, d.Fix = "", "no stage has a backlog: the clocks of the two clusters differ, or the reports are stale", "compare the clocks of the two clusters"
	}
	return d
}

func newLinkWhyCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "why LINK",
		Short: "Diagnose why a link is blocked or lagging, and suggest a fix",
		Long: `Find the stage at which a link is blocked or lagging, and suggest a fix. The stages
are reading the source's log, producing to Kafka, the brokers, fetching from the topic, and applying
at the target. The command also reports a resync, a bulk load, and a source whose writes are
rejected by fence: strict.

It queries both clusters, if they are reachable, and Kafka from this machine. Exits with status 10
if the link is blocked.`,
		Example: "  pegasus link why users-to-rome",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
				v, err := why(ctx, a, c, args[0])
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
			})
		},
	}
}

// why asks both clusters.
func why(ctx context.Context, a *app.App, c app.Cluster, name string) (_ WhyView, err error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, err
	}
	here, err := findLink(ctx, c, name)
	if err != nil {
		return nil, err
	}
	if here.Feed {
		return diagnoseFeed(info.Name, here), nil
	}
	far, err := remoteOf(ctx, c, here.RemoteID)
	if err != nil {
		return nil, err
	}
	there, asked := linkAt(ctx, a, far, name)
	var v WhyView
	add := func(from, to string, source, target admin.Link, sourceMetas, targetMetas []string) {
		d := diagnose(source.Out, target.In)
		if refused(source) {
			d.Stage, d.What, d.Fix = StageWrite, roleText(source), unfence(to)
		}
		onlyLags := d.Stage == "" || d.Behind != nil && !refused(source)
		if p := target.Point; p != nil && onlyLags && d.LagMS < behindMS(target) {
			d.Stage, d.What, d.Fix = "", "every stage keeps up; "+pointText(target), ""
		} else if p != nil && p.Waits != "" {
			d.What += "; the next consistent point is delayed: " + p.Waits
		}
		var refusal *admin.RefusedError
		switch locked := cmp.Or(credentialsText(target), credentialsText(source)); {
		case locked != "":
			d.Stage, d.What = stageSeed, locked
			d.Fix = "at the cluster that refuses, create a token with the role link-peer, and put it at the path that the links file names: see docs/security.md"
		case target.In != nil && target.In.State == metaapi.LinkDiverged:
			d = diagnose(nil, target.In)
			d.Fix = divergedChoices(target, targetMetas)
		case target.GivenUp != "" && target.Paused == "", target.AwaitsFailback && source.GivenUp != "":
			d.Stage, d.What, d.Fix = stageApply, "the link has failed over", failbackFix(&target)
		case asked == nil:
			diagnoseRoles(&d, &source, &target)
		case d.Stage != "":
		case errors.As(asked, &refusal):
			d.Stage, d.What, d.Fix = stageApply, "the link is missing at one end", applyAll
		default:
			d.Stage, d.Fix = stageApply, "start cluster "+far.Name+", or run this where its control plane can be reached"
			if far.Name == from {
				d.Fix += ". If it is lost: pegasus link failover {link} --dry-run --meta {target}"
			}
		}
		d.Fix = strings.NewReplacer(
			"{link}", name, "{source}", strings.Join(sourceMetas, ","), "{target}", strings.Join(targetMetas, ","),
		).Replace(d.Fix)
		d.Link, d.From, d.To, d.Broker = name, from, to, brokerFromHere(ctx, source, target)
		if asked != nil {
			d.What = strings.TrimPrefix(fmt.Sprintf("%s. Cluster %s: %v", d.What, far.Name, asked), ". ")
		}
		v = append(v, d)
	}
	if here.Stream != nil {
		add(info.Name, far.Name, here, there, a.Client.Meta, far.Meta)
	}
	if here.Inbound != nil {
		add(far.Name, info.Name, there, here, far.Meta, a.Client.Meta)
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

// unfence says how clients may write again where a strict fence is closed.
func unfence(cluster string) string {
	return fmt.Sprintf("make the control plane of %s reachable from that of the source, and apply the link there too. If %s is lost and has not taken over, apply the link at the source with fence: best-effort",
		cluster, cluster)
}

// brokerFromHere asks Kafka for the topic, as far as this machine may.
func brokerFromHere(ctx context.Context, source, target admin.Link) string {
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
	began := time.Now()
	warnings, err := checkTopic(ctx, c, partitions)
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
