package threesites

import (
	"context"
	"errors"
	"fmt"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/shared/health"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/wan"
	"io"
	"strings"
	"time"
)

// cutFollowers cuts only the path between the two sites that lead neither the control plane nor the
// loaded table. Every node then stays alive and every voter of that table keeps up, but the two sites
// could not elect a leader without the third.
func (c *cluster) cutFollowers(ctx context.Context, out io.Writer) ([]row, error) {
	home, err := c.controlSite(ctx)
	if err != nil {
		return nil, err
	}
	a, b := others(home)[0], others(home)[1]
	what := fmt.Sprintf("the cut between %s and %s", names[a], names[b])
	survives := func(v spread.Verdict) bool { return v.Survives == spread.Yes }
	endangered := func(v spread.Verdict) bool {
		if site, err := c.controlSite(ctx); err == nil && site != home { // after an election, one site looks dead
			return v.Survives == spread.No
		}
		return v.Survives == spread.No && v.KeepsWrites &&
			strings.Contains(v.Why, "cannot reach") && strings.Contains(v.Why, names[a]) && strings.Contains(v.Why, names[b])
	}
	load := c.startLoad(ctx, "followers", true, home)
	defer load.stop()
	await := func(when string, wanted func(spread.Verdict) bool) (took time.Duration, err error) {
		began := load.now()
		err = c.awaitVerdict(ctx, names[home], wanted)
		took = load.now() - began
		if err = errors.Join(err, load.awaitProgress(ctx, paris, rome, oslo)); err != nil {
			return 0, fmt.Errorf("%s %s: %w", when, what, err)
		}
		return took, nil
	}
	if _, err := await("before", survives); err != nil {
		return nil, err
	}
	cut := load.now()
	c.setPath(a, b, wan.Path{Loss: 1})
	c.setPath(b, a, wan.Path{Loss: 1})
	noticed, err := await("during", endangered)
	if err != nil {
		return nil, err
	}
	for load.now()-cut < outage {
		v, err := c.verdict(ctx, names[home])
		if survives(v) {
			err = errors.New("the status has turned green")
		}
		if err = errors.Join(err, load.awaitProgress(ctx, paris, rome, oslo)); err != nil {
			return nil, fmt.Errorf("during %s: %w", what, err)
		}
	}
	c.connect()
	cleared, err := await("after", survives)
	if err != nil {
		return nil, err
	}
	all, err := load.finish(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	pause, _ := all.pause(noSite, cut, load.now())
	fmt.Fprintf(out, "%s %s and %s are cut off from each other: %d calls are linearizable, and no write is lost\n",
		timeOfDay(), names[a], names[b], len(all))
	fmt.Fprintf(out, "  a pause of %.1f s; the status shows the cut after %.1f s, and its end after %.1f s\n",
		pause.Seconds(), noticed.Seconds(), cleared.Seconds())
	failures := all.failures(noSite, cut)
	for _, err := range failures {
		fmt.Fprintf(out, "  %v\n", err)
	}
	const measure = "a cut between the follower sites: "
	return []row{timeRow(measure+"pause", []time.Duration{pause}, worst, time.Second), errorRow(measure+"errors", len(failures))}, c.awaitHome(ctx)
}

// verdict returns what the survey behind pegasus status and cluster health says about the loss of a site.
func (c *cluster) verdict(ctx context.Context, table string) (spread.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	survey, err := health.TakeSurvey(ctx, c.admin(paris, rome, oslo))
	if err != nil {
		return spread.Verdict{}, err
	}
	for _, t := range survey.Health().Survival {
		if t.Table == table {
			return t.Site, nil
		}
	}
	return spread.Verdict{}, fmt.Errorf("the status has no verdict on table %s", table)
}

func (c *cluster) awaitVerdict(ctx context.Context, table string, wanted func(spread.Verdict) bool) error {
	return testenv.Retry(ctx, testenv.Patience, func(ctx context.Context) error {
		v, err := c.verdict(ctx, table)
		if err == nil && !wanted(v) {
			return fmt.Errorf("the verdict on table %s is %+v", table, v)
		}
		return err
	})
}
