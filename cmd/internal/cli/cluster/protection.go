package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
)

// protectionView shows admin.Protection.
type protectionView struct{ admin.Protection }

func (p protectionView) Table() render.Table {
	t := render.Table{
		Columns: []string{"TABLE", "STATUS", "WOULD LOSE", "DUPLICATION LAG", "RESTORABLE TO", "LAST VERIFIED RESTORE"},
		Empty:   "no tables: pegasus table create NAME",
	}
	var notes []string
	for _, table := range p.Tables {
		verified := "never"
		if !table.Verified.IsZero() {
			verified = app.Stamp(table.Verified)
		}
		t.Rows = append(t.Rows, []string{
			table.Table, table.Status, lossText(&table), duplicationText(&table), restorableText(table.Restorable), verified,
		})
		for i, v := range []spread.Verdict{table.Survival.Site, table.Survival.Rack} {
			if v.Survives != "" {
				notes = append(notes, fmt.Sprintf("%s: survives a %s: %s", table.Table, []string{spread.SiteLabel, spread.RackLabel}[i], v.Text()))
			}
		}
		for _, problem := range table.Problems {
			notes = append(notes, table.Table+": "+problem.What)
			if problem.Fix != "" {
				notes = append(notes, "  fix: "+problem.Fix)
			}
		}
		for _, r := range table.Recoverable {
			if r.Base != "" {
				notes = append(notes, fmt.Sprintf("%s: in %s: %s", table.Table, r.Folder, recoverable.VerifiedText(r.VerifiedUntil, r.LastVerified)))
			}
			if !r.Since.IsZero() {
				notes = append(notes, fmt.Sprintf("%s: in %s: restorable since %s", table.Table, r.Folder, app.Stamp(r.Since)))
			}
			for _, e := range r.Earlier {
				notes = append(notes, fmt.Sprintf("%s: in %s: restorable from %s to %s", table.Table, r.Folder, app.Stamp(e.From), app.Stamp(e.To)))
			}
			if i := r.Immutable; i != nil && i.Unknown != "" {
				notes = append(notes, fmt.Sprintf("%s: in %s: whether it is immutable is unknown: %s", table.Table, r.Folder, i.Unknown))
			} else if i != nil {
				notes = append(notes, fmt.Sprintf("%s: in %s: its state of %s is immutable until %s",
					table.Table, r.Folder, app.Stamp(i.Reaches), app.Stamp(i.Until)))
			}
			if m := r.Mirror; m != nil && m.LagMS != nil {
				notes = append(notes, fmt.Sprintf("%s: in %s: a mirror of %s, which lags by %s", table.Table, r.Folder, m.Origin, app.MirrorLag(m)))
			}
			for _, w := range r.Warnings {
				notes = append(notes, table.Table+": warning: "+w)
			}
		}
	}
	for _, d := range p.Folders {
		note := fmt.Sprintf("backup folder %s: %s", d.URL, d.Error)
		told := slices.ContainsFunc(notes, func(n string) bool { return strings.HasSuffix(n, note) })
		if d.State != admin.FolderOK && !told {
			notes = append(notes, note)
		}
		for _, found := range d.Findings {
			notes = append(notes, strings.TrimSuffix(found.What+": "+found.Fix, ": "))
		}
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

func lossText(t *admin.TableProtection) string {
	switch {
	case t.Status == admin.ProtectionUnknown:
		return "unknown"
	case t.Survivor == nil:
		return "everything"
	case t.Survivor.Kind == admin.CopySource, t.Survivor.Kind == admin.CopyReplicas:
		return "nothing"
	}
	return "the last " + ageText(t.Survivor)
}

func duplicationText(t *admin.TableProtection) string {
	switch c := t.Duplicate; {
	case c == nil && len(t.Links) > 0:
		return "no confirmed copy"
	case c == nil:
		return "-"
	case c.Kind == admin.CopySource:
		return "copy of " + c.Where
	default:
		return ageText(c) + " to " + c.Where
	}
}

func restorableText(c *admin.Copy) string {
	if c == nil {
		return "-"
	}
	return fmt.Sprintf("%s (%s)", app.Stamp(c.Reaches), c.Kind)
}

func ageText(c *admin.Copy) string {
	age := time.Duration(c.AgeMS) * time.Millisecond
	if age < time.Minute {
		return fmt.Sprintf("%.1fs", age.Seconds())
	}
	return units.Age(age)
}

func newClusterProtectionCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "protection",
		Short: "Show what each table would lose if this site were lost now",
		Long: `Show, for each table, which writes would be lost if this cluster's site were lost now:
those after its newest copy in a linked cluster or in a backup folder. The control plane asks the
linked clusters and reads the folders, so a copy that is deleted or out of reach does not count. A
file:// folder counts as part of the site. The web console shows the same at /ui/ on a meta listener.
In a cluster over three sites, the replicas at the other sites count, but do not replace a backup.

STATUS is protected, at-risk (a copy survives, but see the notes), unknown (no copy can be checked),
local-only or unprotected. Exits with status 10 unless all tables are protected. It also exits with 10
if it finds a gap in the backups or log of a dropped table. See docs/guides/console.md.`,
		Example: "  pegasus cluster protection\n  pegasus cluster protection -o json",
		Args:    cobra.NoArgs,
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, _ []string) error {
			p, err := a.AwaitProtection(ctx, c, func(string) bool { return true })
			if errors.Is(err, admin.ErrNoLeader) {
				return fmt.Errorf("%w\nIf a majority of its members is down, see docs/runbooks/quorum-lost.md", err)
			} else if err != nil {
				return err
			}
			if err := a.Out.Print(protectionView{p}); err != nil {
				return err
			}
			if p.HasFolderFindings() || slices.ContainsFunc(p.Tables, func(t admin.TableProtection) bool { return t.Status != admin.Protected }) {
				return app.ErrUnhealthy
			}
			return nil
		}),
	}
}
