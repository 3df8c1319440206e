package server

import (
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
)

// registerMetrics shows what the parts below the data server count; that one registers its own.
func (s *Server) registerMetrics() {
	s.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		metrics.Engines(s.shared.Metrics, s.eachEngine),
		metrics.Groups(func(fn func(replica.Status)) { s.host.Each(func(g *replica.Group) { fn(g.Status()) }) }),
		metrics.Peers(s.transport.Stats),
		metrics.CrossSite(s.transport.Stats, spread.SiteOf(s.cfg.Labels()), s.book.Site),
		metrics.Listeners(s.listeners.stats),
		metrics.Background(s.pacing.governor.Speed), metrics.BackgroundFloor(s.pacing.governor.Starved),
	)
	if s.meta != nil {
		s.findings = overview.NewWatch(s.meta.Leading, checkStatus(s.control, &s.security))
		s.registry.MustRegister(
			metrics.Schedules(s.meta.Schedules), metrics.Rehearsals(s.restores.lastRehearsed), metrics.Roles(s.meta.Roles), metrics.Automatic(s.meta.AutomaticStates),
			metrics.Pair(s.meta.Pair), metrics.Status(s.findings.Latest),
			metrics.Cuts(s.regular.Status), metrics.Findings(s.meta.RecentLinks),
			metrics.Partitions(s.meta.Stats), metrics.Objectives(func() map[string]admin.Objective { return s.protection.Objectives() }),
			metrics.Verifications(func() (list []metrics.Verified) {
				for _, v := range s.verifier.Status() {
					list = append(list, metrics.Verified(v))
				}
				return list
			}),
		)
	}
}

// eachEngine calls fn for the engine of every replica that runs.
func (s *Server) eachEngine(fn func(engine.Metrics)) {
	s.host.Each(func(g *replica.Group) {
		_ = g.ReadApplied(func(v replica.View) error { // a group that is closing has nothing to show
			fn(v.Engine().Metrics())
			return nil
		})
	})
}
