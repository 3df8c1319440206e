package client

import (
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
)

func TestChoiceOfSite(t *testing.T) {
	type peer = wire.SitePeer
	type site struct {
		state   string        // "" = it has never answered
		age     time.Duration // for which it has worked; negative: failed
		peer    peer
		younger bool
	}
	const long, none = time.Hour, -1
	writer, standby, promoted, unlinked := wire.SiteWriter, wire.SiteStandby, wire.SitePromoted, wire.SiteUnlinked
	fresh := peer{CaughtUp: true}
	for name, c := range map[string]struct {
		sites         [2]site
		current, want int
	}{
		"the writer, not the preferred standby":          {[2]site{{state: standby, age: long}, {state: writer, age: long}}, none, 1},
		"a silent writer is kept":                        {[2]site{{state: writer, age: -long}, {state: standby, age: long}}, 0, 0},
		"a writer without its lease is kept":             {[2]site{{state: wire.SitePaused, age: long}, {state: standby, age: long}}, 0, 0},
		"but is not chosen":                              {[2]site{{state: wire.SitePaused, age: long}, {}}, none, none},
		"a fenced writer is left before the other opens": {[2]site{{state: writer, age: long}, {state: standby, age: long, peer: peer{Fence: 5}}}, 0, none},
		"and is not used when the other is lost":         {[2]site{{state: writer, age: long}, {state: promoted, age: -long, peer: peer{Fence: 5}}}, 1, 1},
		"until it has failed back":                       {[2]site{{state: promoted, age: long, peer: peer{Reverted: 5}}, {state: promoted, age: -long, peer: peer{Fence: 5}}}, 1, 0},
		"the later of two failovers":                     {[2]site{{state: promoted, age: long, peer: peer{Fence: 5}}, {state: promoted, age: long, peer: peer{Fence: 6}}}, 0, 1},
		"a rebuilt site without its link":                {[2]site{{state: unlinked, age: long}, {state: promoted, age: -long}}, 1, 1},
		"a site that has lost its switchover":            {[2]site{{state: writer, age: long, peer: fresh}, {state: promoted, age: long}}, 1, 1},
		"the first of unlinked tables":                   {[2]site{{state: unlinked, age: long}, {state: unlinked, age: long}}, none, 0},
		"never the second, if the first is silent":       {[2]site{{}, {state: unlinked, age: long}}, none, none},
		"active-active: its own":                         {[2]site{{state: writer, age: long, peer: fresh}, {state: writer, age: long, peer: fresh}}, none, 0},
		"also during an election":                        {[2]site{{state: writer, age: -time.Second}, {state: writer, age: long, peer: fresh}}, 0, 0},
		"also if it lags":                                {[2]site{{state: writer, age: long}, {state: writer, age: long, peer: fresh}}, 0, 0},
		"the other after a failure":                      {[2]site{{state: writer, age: -leaveAfter}, {state: writer, age: long}}, 0, 1},
		"unless that is being filled":                    {[2]site{{state: writer, age: -long}, {writer, long, peer{Syncing: true}, true}}, 0, 0},
		"no return while it lags":                        {[2]site{{state: writer, age: long}, {state: writer, age: long}}, 1, 1},
		"nor at once":                                    {[2]site{{state: writer, age: time.Second, peer: fresh}, {state: writer, age: long}}, 1, 1},
		"but once it has caught up":                      {[2]site{{state: writer, age: returnAfter, peer: fresh}, {state: writer, age: long}}, 1, 0},
		"no start at a site that is being filled":        {[2]site{{writer, long, peer{Syncing: true}, true}, {writer, long, peer{Syncing: true}, false}}, none, 1},
	} {
		ch := choice{now: time.Unix(1e9, 0)}
		for i, s := range c.sites {
			state := new(siteState)
			if ch.sites = append(ch.sites, state); s.state == "" {
				continue
			}
			state.table = &wire.TableSite{ClusterID: int32(1 + i), State: s.state}
			if s.peer.ClusterID = int32(2 - i); s.state != unlinked {
				state.table.Peers = []peer{s.peer}
			}
			if s.younger {
				state.table.CreateSecond++
			}
			if s.age > 0 {
				state.wellSince = ch.now.Add(-s.age)
			} else {
				state.failingSince = ch.now.Add(s.age)
			}
		}
		if c.current != none {
			ch.current = ch.sites[c.current]
		}
		if got := slices.Index(ch.sites, ch.choose()); got != c.want {
			t.Errorf("%s: site %d, want %d", name, got, c.want)
		}
	}
}
