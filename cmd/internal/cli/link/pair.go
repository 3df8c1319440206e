package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

// pairCmd is a run of pegasus site pair.
type pairCmd struct {
	a             *app.App
	writeContexts func(*app.App) error

	brokers, exclude, folders, settings []string
	witness                             string
	print, risk                         bool
	dryRun, yes                         *bool

	contexts []string
	ends     []*pairEnd // that answer, the owner of the catalog first
	draft    *linkplan.Draft
	file     *links.File
}

func newSitePairCmd(a *app.App, writeContexts func(*app.App) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pair WRITER STANDBY",
		Short: "Make one cluster the standby of another, for all tables, also future ones",
		Long: `Pair the clusters of two contexts. The standby gets the writer's tables with their rows, envs,
grants, tokens, backup schedules and feeds, and all later changes. Existing links between the two are
adopted without a resync. With --witness, a failover is automatic.

The command has the nodes check everything, shows its plan and asks. It then follows the initial sync,
which continues if you interrupt it, and saves a context for both sites under the pair's name.

Repeat it to resume, to change the pair, or to refill a rebuilt site. Flags that you omit keep their
stored values, and the writes stay where they are. If one site is lost, --risk-two-writers changes the
pair at the other alone.

--set takes the keys of a pair in docs/reference/links-file.md, and after "kafka." those of its Kafka.
Files that they name must be on the nodes. KEY= restores the default.`,
		Example: `  pegasus site pair paris rome --kafka kafka1:9092,kafka2:9092 --witness witness.join
  pegasus site pair paris rome --exclude 'tmp_*' --backup-to rome=s3://backups/rome
  pegasus site pair paris rome --kafka kafka1:9093 --set kafka.tls.ca_file=/etc/kafka/ca.crt \
    --set 'kafka.sasl={mechanism: SCRAM-SHA-512, user: pegasus, password: {file: /etc/kafka/password}}'
  pegasus site pair paris rome --print >links.yaml`,
		Args:        cobra.ExactArgs(2),
		Annotations: map[string]string{app.Waits: "sync"},
	}
	p := &pairCmd{a: a, writeContexts: writeContexts, dryRun: app.DryRunFlag(cmd), yes: app.YesFlag(cmd)}
	flags := cmd.Flags()
	flags.StringSliceVar(&p.brokers, "kafka", nil, "`HOST:PORT,...` of Kafka brokers that all nodes reach")
	flags.StringVar(&p.witness, "witness", "", "the witness's `JOIN` string or a file with it, or its HOST:PORT for unsecured clusters; makes the fence strict")
	flags.StringSliceVar(&p.exclude, "exclude", nil, "`TABLE,...` to leave out: names, or prefixes followed by *; replaces the stored list, which --set exclude= empties")
	flags.StringArrayVar(&p.folders, "backup-to", nil, "`SITE=URL` of the folder in which a site runs the other's backup schedules")
	flags.StringArrayVar(&p.settings, "set", nil, "another setting as `KEY=VALUE`, such as direction=both or kafka.tls.system_roots=true")
	flags.BoolVar(&p.print, "print", false, "print the links file instead of applying it; the clusters still join a --witness")
	riskFlag(cmd, &p.risk)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p.contexts = args
		return app.Classify(p.run(cmd.Context()))
	}
	return cmd
}

func (p *pairCmd) run(ctx context.Context) error {
	opened, err := p.open(ctx)
	defer closeEnds(opened)
	if err == nil {
		err = p.compose(ctx, opened)
	}
	if err != nil {
		return err
	}
	planner, plans, err := p.plan(ctx)
	switch {
	case err != nil:
		return err
	case p.print:
		return p.printFile(ctx, plans)
	case plans.errors() > 0:
		return errors.Join(p.a.Out.Print(plans), errPlan(plans.errors()))
	}
	if err := p.a.Out.Print(plans); err != nil {
		return err
	}
	p.warnOfSettings(ctx)
	if *p.dryRun {
		return nil
	}
	if err := p.apply(ctx, planner, plans); err != nil || len(p.ends) == 1 {
		return err
	}
	p.saveContext()
	return followSync(ctx, p.a, p.ends)
}

// plan has only the nodes look at Kafka, since this machine may have neither a route to it nor its credentials.
func (p *pairCmd) plan(ctx context.Context) (planner *linkplan.Planner, plans plansView, err error) {
	if p.file, err = p.draft.File(); err != nil {
		return nil, nil, app.WithCode(app.ExitUsage, err)
	}
	planner = linkplan.New(linkplan.Options{File: p.file, Connect: p.connect, WitnessID: linkplan.WitnessID, AskNodes: true, RiskTwoWriters: p.risk})
	for _, e := range p.ends {
		plan, err := planner.Plan(ctx, p.file.Cluster(e.info.ID))
		if err != nil {
			return nil, nil, err
		}
		if plan.Brokers > 0 && !p.draft.Has("replication_factor") && p.ends[0].pair == nil {
			p.a.Warn(fmt.Sprintf("Kafka has only %s, so topics get that many replicas instead of 3: the loss of one broker stops the links",
				units.Plural(plan.Brokers, "broker")))
			p.draft.Set(plan.Brokers, "replication_factor")
			return p.plan(ctx)
		}
		p.sortFindings(plan)
		plans = append(plans, plan)
	}
	return planner, plans, nil
}

// sortFindings makes errors of what would keep the links from starting, unless a site is lost and cannot wait for that.
func (p *pairCmd) sortFindings(plan *linkplan.Plan) {
	plan.Notes = slices.DeleteFunc(plan.Notes, func(f linkplan.Finding) bool {
		unjoined := f.Code == errcode.NotJoined
		if unjoined && p.witness == "" {
			plan.Blockers = append(plan.Blockers, f)
		}
		return unjoined || f.Code == errcode.NotInFile
	})
	if len(p.ends) > 1 {
		plan.Errors, plan.Blockers = append(plan.Errors, plan.Blockers...), nil
	}
}

func (p *pairCmd) connect(c *links.Cluster) linkplan.Control {
	for _, e := range p.ends {
		if e.info.ID == c.ID {
			return rowSeeker{e.Cluster}
		}
	}
	return unreachable{err: errors.New("it is taken for lost")}
}

func (p *pairCmd) printFile(ctx context.Context, plans plansView) error {
	for _, plan := range plans {
		for _, f := range plan.Errors {
			fmt.Fprintln(p.a.Stderr, findingText("warning", plan.Cluster, f))
		}
	}
	text, err := linkplan.PairFile(p.file, &p.file.Pairs[0])
	if err == nil && p.a.Out.Form != "json" {
		text, err = yamltext.FromJSON(text)
	}
	if err == nil {
		err = p.joinWitness(ctx, *p.dryRun)
	}
	if err == nil {
		_, err = p.a.Stdout.Write(text)
	}
	return err
}

// apply begins at the owner, so that a repeated command finds the newest settings there.
func (p *pairCmd) apply(ctx context.Context, planner *linkplan.Planner, plans plansView) error {
	name, question := p.file.Pairs[0].Name, "apply this plan"
	if p.risk {
		question += ", which risks TWO WRITERS if the other cluster is running"
	}
	if err := p.a.Confirm(ctx, *p.yes || plans.changes() == 0, question, name); err != nil {
		return err
	}
	if err := p.joinWitness(ctx, false); err != nil {
		return err
	}
	for _, plan := range plans {
		if _, err := planner.Apply(ctx, plan); err != nil {
			return fmt.Errorf("apply at cluster %s: %w\nrepeat the command to resume", plan.Cluster, err)
		}
	}
	return nil
}

// saveContext never replaces a context.
func (p *pairCmd) saveContext() {
	name := p.file.Pairs[0].Name
	old, taken := p.a.Contexts.Contexts[name]
	if slices.Contains(old.Sites, p.contexts[0]) && slices.Contains(old.Sites, p.contexts[1]) {
		return
	}
	err := fmt.Errorf("the name %s is taken", name)
	if !taken {
		p.a.Contexts.Contexts[name] = config.Context{Sites: p.contexts}
		err = p.writeContexts(p.a)
	}
	if err != nil {
		p.a.Warn(fmt.Sprintf("no context was saved (%v): run pegasus context set NAME --sites %s", err, strings.Join(p.contexts, ",")))
		return
	}
	fmt.Fprintf(p.a.Stderr, "saved context %s, which follows the writer: select it with pegasus context use %[1]s\n", name)
}
