package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// nodeSettings is admin.NodeStatus.Settings.
func (sec *security) nodeSettings() *admin.NodeSettings {
	cfg, all := sec.guard.Config(), map[string]string{}
	for _, f := range config.Fields(cfg) {
		all[f.Key] = f.Value()
	}
	return &admin.NodeSettings{
		Node: cfg.Node.ID, Values: takeover.Values(all), ClientCAs: sec.clientCAs.CAs().Names(), Certificates: sec.guard.Issuers(),
	}
}

// siteSettings answers admin.SiteSettingsRoute.
func (sec *security) siteSettings(ctx context.Context, own *admin.HTTP) (site admin.SiteSettings, _ error) {
	survey, err := health.TakeSurvey(ctx, own)
	if err != nil {
		return site, err
	}
	site = survey.Settings()
	tables, err := own.Tables(ctx, false)
	if err != nil {
		return site, err
	}
	if slices.ContainsFunc(tables, func(t admin.Table) bool { return t.Linked }) { // before the first link, any table may get one
		tables = slices.DeleteFunc(tables, func(t admin.Table) bool { return !t.Linked })
	}
	var names []string
	site.Replicas, site.Partitions = map[string]int{}, map[string]int{}
	for _, t := range tables {
		names = append(names, t.Name)
		site.Replicas[t.Name] = t.Replicas
		site.Partitions[t.Name] = t.Partitions
	}
	site.Stoppages = slices.DeleteFunc(survey.Stoppages(), func(f admin.Finding) bool { return f.Table() != "" && site.Replicas[f.Table()] == 0 })
	if policy := sec.guard.Snapshot(); policy != nil {
		site.Applications = takeover.Applications(policy, names, site.Nodes, time.Now())
	} else if sec.guard.Config().Security.Mode != config.ModeOff {
		return site, errors.New("this node has not received its grants from the control plane yet")
	}
	jobs, err := own.Jobs(ctx)
	for _, j := range jobs {
		if _, is := mirror.SpecOf(j.Kind, j.Spec); is && !j.Ended() {
			site.Mirrors++
		}
	}
	return site, err
}

// surveyTimeout covers a survey of the other cluster, in which a silent node takes one probe's timeout.
const surveyTimeout = 10 * time.Second

// compareWithPair returns what the standby of this cluster's pair lacks.
func (sec *security) compareWithPair(ctx context.Context, own *admin.HTTP) ([]admin.Finding, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout) // a client waits for a leader for as long as it may
	defer cancel()
	pair, err := admin.PairOf(ctx, own)
	if pair == nil {
		return nil, err
	}
	remotes, err := own.Remotes(ctx)
	for _, remote := range remotes {
		if remote.Name != pair.Remote {
			continue
		}
		reach, err := direct.Reach(remote, direct.Access{Node: &sec.node})
		if err != nil {
			return nil, fmt.Errorf("cluster %s: %w", remote.Name, err)
		}
		here, there := takeover.Site{Name: pair.Site, Sender: own}, takeover.Site{Name: pair.Remote, Sender: reach.Control(surveyTimeout)}
		if pair.Owner == pair.Remote && !pair.ActiveActive { // with two writers, each cluster reports what the other lacks
			here, there = there, here
		}
		return takeover.Check(ctx, here, there)
	}
	return nil, err
}
