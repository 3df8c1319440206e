// Package diagnosis explains the state of links and change feeds: which stage holds one up, why, and
// what to do. It asks nobody, so the CLI and the admin API say the same about the same reports.
package diagnosis

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// stepMS is how long a target that keeps up may take to reach a new consistent cut.
const stepMS = 25_000

// End is one cluster's part of a link.
type End struct {
	admin.Link
	Cluster string
	Metas   []string // addresses of its control plane
	Err     error    // why the cluster did not describe the link, which is then empty
}

// Directions yields the source and the target of each direction that a link has at near.
func Directions(near, far *End) iter.Seq2[*End, *End] {
	return func(yield func(source, target *End) bool) {
		if near.Stream != nil && !yield(near, far) {
			return
		}
		if near.Inbound != nil {
			yield(far, near)
		}
	}
}

// Diagnose explains one direction of a link. At most one of its ends has an error.
func (w Wording) Diagnose(source, target *End) admin.Diagnosis {
	d := diagnose(source.Out, target.In)
	if WritesRefused(source.Link) {
		d.Stage, d.What, d.Fix = StageWrite, w.roleText(source.Link), unfence(target.Cluster)
	}
	onlyLags := d.Stage == "" || d.Behind != nil && !WritesRefused(source.Link)
	expectedMS := behindMS(target.Link)
	if source.Stream != nil {
		expectedMS = max(expectedMS, source.Stream.CutEveryMS+stepMS)
	}
	switch p := target.Point; {
	case p == nil:
	case onlyLags && source.Stream != nil && source.Stream.CutEveryMS == 0:
		d.Stage, d.What, d.Fix = stageLog, "the target has mode: consistent, but the source takes no cuts for this link", applyAll
	case onlyLags && d.LagMS < expectedMS:
		d.Stage, d.What, d.Fix = "", "every stage keeps up; "+w.pointText(target.Link), ""
	case p.Waits != "":
		d.What += "; the next consistent point is delayed: " + p.Waits
	}
	diagnoseClock(&d, source, target)
	diagnoseEnds(&d, source, target)
	if in := target.In; d.LagMS == 0 { // a source with nothing to publish says nothing about the target
		if d.LagUnknown = in == nil || in.LagMS == 0 && in.Reached.IsZero(); !d.LagUnknown {
			d.LagMS = in.LagMS
		}
	}
	d.Link, d.From, d.To = cmp.Or(source.Name, target.Name), source.Cluster, target.Cluster
	d.Fix = strings.NewReplacer(
		"{link}", d.Link, "{source}", strings.Join(source.Metas, ","), "{target}", strings.Join(target.Metas, ","),
	).Replace(d.Fix)
	for _, end := range []*End{source, target} {
		if end.Err != nil {
			d.What = strings.TrimPrefix(fmt.Sprintf("%s. Cluster %s: %v", d.What, end.Cluster, end.Err), ". ")
		}
	}
	return d
}

// diagnoseEnds adds what is wrong between the two clusters, rather than in a stage.
func diagnoseEnds(d *admin.Diagnosis, source, target *End) {
	asked := cmp.Or(source.Err, target.Err)
	_, answered := errors.AsType[*admin.RefusedError](asked)
	switch locked := cmp.Or(credentialsText(target.Link), credentialsText(source.Link)); {
	case target.Point != nil && target.Point.Ending:
		d.Stage, d.What = stageApply, "a failover waits for the table to reach its consistent point: "+target.Point.Waits
		d.Fix = "nothing while that partition advances. To give up the consistent point, set mode: fresh in the file, then: " +
			"pegasus link apply -f FILE --meta {target}"
	case locked != "":
		d.Stage, d.What = stageSeed, locked
		d.Fix = "at the cluster that refuses, create a token with the role link-peer, and put it at the path that the " +
			"links file names: see docs/security.md"
	case target.In != nil && target.In.State == metaapi.LinkDiverged:
		*d = diagnose(nil, target.In)
		d.Fix = DivergedChoices(target.Link, target.Metas)
	case target.GivenUp != "" && target.Paused == "", target.AwaitsFailback && source.GivenUp != "":
		d.Stage, d.What, d.Fix = stageApply, "the link has failed over", failbackFix(&target.Link)
	case asked == nil:
		diagnoseRoles(d, &source.Link, &target.Link)
	case d.Stage != "" && (d.Fix != Cures["seeding"].Fix || source.Err == nil || answered): // a sync needs its source
	case answered:
		d.Stage, d.What, d.Fix = stageApply, "the link is missing at one end", applyAll
	case source.Err != nil:
		d.Stage = cmp.Or(d.Stage, stageApply)
		d.Fix = startCluster(source.Cluster) + ". If it is lost: pegasus link failover {link} --dry-run --meta {target}"
	default:
		d.Stage, d.Fix = stageApply, startCluster(target.Cluster)
	}
}

func startCluster(name string) string {
	return "start cluster " + name + ", or run this where its control plane can be reached"
}
