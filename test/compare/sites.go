package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

var sitesGroup = &group{
	Title: "One cluster over three sites",
	About: `Each of three servers stands for a site, and proxies delay the traffic between the servers. The
clients and all leaders are at the first site, whose round trips are the first two in the scenario. A table
has 16 partitions, and values have 256 bytes unless stated. etcd's clients have four connections to its leader.
Each figure is the median of its runs. The proxies share the machine's processors, and lose no packets.`,
}

var sitesRows = []row{
	{name: "sites", what: "writes, round trips of 30, 50 and 60 ms", us: systemPegasus, special: measureSites, group: sitesGroup},
	{name: "sites-window", what: "writes of 64 KiB, 32 clients, round trips of 150 ms", us: systemPegasus, special: measureWindow, group: sitesGroup},
	{name: "sites-slow", what: "writes of 4 KiB, 128 clients, round trips of 30, 50 and 60 ms", us: systemPegasus, special: measureSlowLink, group: sitesGroup},
}

// delays are those of the proxies in front of three servers. In both systems a raft message and its
// response use separate connections, one through each server's proxy. A round trip is thus the sum of two delays.
type delays [3]time.Duration

var (
	regions    = delays{10 * time.Millisecond, 20 * time.Millisecond, 40 * time.Millisecond}
	continents = delays{75 * time.Millisecond, 75 * time.Millisecond, 75 * time.Millisecond}
)

// measureSites compares writes with etcd's.
func measureSites(r *runner, w *row) (_ *Special, err error) {
	defer r.stopInto(&err)
	_, ours := r.startSites(systemPegasus, regions, &row{bench: writes(1, valueBytes)})
	_, theirs := r.startSites(systemEtcd, regions)
	if err := errors.Join(ours, theirs); err != nil {
		return nil, err
	}
	got := &Special{Command: r.command(w), Load1: load1()}
	for _, load := range []row{
		{what: "1 client", bench: writes(1, valueBytes)},
		{what: "32 clients", bench: writes(32, valueBytes)},
		{what: "1,024 clients", bench: writes(1024, valueBytes)},
	} {
		for _, system := range []string{systemPegasus, systemEtcd} {
			if err := r.addRuns(got, load.what+", "+systemNames(system), r.atFirstSite(&load, system)); err != nil {
				return nil, err
			}
		}
	}
	return got, nil
}

// measureWindow measures large writes alone, and beside the writes to another table that make windows apply.
func measureWindow(r *runner, w *row) (_ *Special, err error) {
	defer r.stopInto(&err)
	large, tiny := &row{bench: writes(32, 64<<10)}, &row{bench: writes(1, 16)}
	if _, err := r.startSites(systemPegasus, continents, large); err != nil {
		return nil, err
	}
	got, alone := &Special{Command: r.command(w), Load1: load1()}, r.atFirstSite(large, systemPegasus)
	if err := r.addRuns(got, "alone", alone); err != nil {
		return nil, err
	}
	// The second table is created only now, because its first entries make windows apply too.
	if err := leadPegasus(r.ctx, r.running[systemPegasus], []*row{tiny}); err != nil {
		return nil, err
	}
	return got, r.addRuns(got, "beside tiny writes to another table", func() (*Measure, error) {
		return beside(r.ctx, alone, func() error {
			_, err := r.load(tiny, systemPegasus, Shape{}, floodLead+r.warmUp+r.seconds, 0, false)
			return err
		})
	})
}

// measureSlowLink measures writes before and after the link to the third site becomes too slow for them.
func measureSlowLink(r *runner, w *row) (_ *Special, err error) {
	defer r.stopInto(&err)
	load := &row{bench: writes(128, 4<<10)}
	paths, err := r.startSites(systemPegasus, regions, load)
	if err != nil {
		return nil, err
	}
	got, run := &Special{Command: r.command(w), Load1: load1()}, r.atFirstSite(load, systemPegasus)
	if err := r.addRuns(got, "fast links", run); err != nil {
		return nil, err
	}
	paths[2].Set(tcpproxy.Faults{Delay: regions[2], BytesPerSecond: 2e6})
	return got, r.addRuns(got, "2 MB/s to the third site", run)
}

// atFirstSite returns one run of a load on servers from startSites.
func (r *runner) atFirstSite(w *row, system string) func() (*Measure, error) {
	return func() (*Measure, error) {
		return r.load(w, system, r.running[system].shapes[0], r.seconds, r.warmUp, false)
	}
}

// addRuns repeats a run, and adds its latency and throughput to got.
func (r *runner) addRuns(got *Special, what string, run func() (*Measure, error)) error {
	var all []*Measure
	for range r.pairs {
		m, err := run()
		if err != nil {
			return err
		}
		if m.Errors > 0 {
			return fmt.Errorf("%s: %d writes failed", what, m.Errors)
		}
		all, got.OthersPercent = append(all, m), max(got.OthersPercent, m.OthersPercent+m.StolenPercent)
	}
	got.Figures = append(got.Figures,
		Figure{What: what + ": p50", Value: median(all, p50), Unit: "ms"},
		Figure{What: what + ": throughput", Value: median(all, func(m *Measure) float64 { return m.perSecond(false) }), Unit: "/s"})
	return nil
}

// startSites starts a system behind proxies, creates the tables of the loads, and moves all leaders to the
// first server. It returns the path through each server's proxy.
func (r *runner) startSites(system string, d delays, loads ...*row) (paths []*tcpproxy.Path, err error) {
	dir := filepath.Join(r.dir, system)
	if err := emptyDir(dir); err != nil {
		return nil, err
	}
	configure, lead := pegasusSites, leadPegasus
	if system == systemEtcd {
		configure, lead = etcdSites, leadEtcd
	}
	s, err := configure(r.options, dir)
	if err != nil {
		return nil, err
	}
	r.running[system] = s
	for i, peer := range s.peers {
		path := tcpproxy.NewPath(0)
		path.ChunksAhead = 4096 // or the proxy would throttle a sender of many small messages
		path.Set(tcpproxy.Faults{Delay: d[i]})
		proxy, err := tcpproxy.Listen(loopback(peer+proxyOffset), loopback(peer), tcpproxy.Via(path, path))
		if err != nil {
			return nil, err
		}
		s.proxies, paths = append(s.proxies, proxy), append(paths, path)
	}
	if err := serve(r.ctx, s.procs...); err != nil {
		return nil, err
	}
	return paths, lead(r.ctx, s, loads)
}

// proxyOffset is how far the port of a server's proxy lies above the server's peer port.
const proxyOffset = 3

func pegasusSites(o *options, dir string) (*servers, error) {
	s, err := pegasusServers(o, systemPegasus, 1, dir, 3, o.port+portPegasus, "")
	if err != nil {
		return nil, err
	}
	for i, n := range s.Nodes {
		n.Proxy = loopback(s.peers[i] + proxyOffset)
	}
	for _, n := range s.Nodes {
		err = errors.Join(err, s.Configure(n))
	}
	return s, err
}

func etcdSites(o *options, dir string) (*servers, error) {
	s, err := etcdServers(dir, o.port+portEtcd, proxyOffset)
	if err == nil {
		s.shapes = []Shape{{Connections: 4, LeaderOnly: true}}
	}
	return s, err
}

// leadPegasus moves leaders one by one, because a program of --against may lack home sites.
func leadPegasus(ctx context.Context, s *servers, loads []*row) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	api := &admin.HTTP{Members: s.endpoints, Timeout: readyTimeout}
	if err := admin.SetLevelRoute.Do(ctx, api, admin.SetLevel{Level: "steady"}); err != nil {
		return err
	}
	for _, w := range loads {
		name, _ := w.table()
		if _, err := s.createTable(ctx, name); err != nil {
			return err
		}
		table, err := s.client.TableInfo(ctx, name)
		if err != nil {
			return err
		}
		if err := harness.Poll(ctx, time.Second, func() error {
			partitions, err := s.client.TablePartitions(ctx, name)
			for _, p := range partitions {
				if id := (keys.PartitionID{Table: table.ID, Index: int32(p.Index)}); p.Leader != s.Nodes[0].Data {
					err = errors.Join(fmt.Errorf("%q leads partition %s", p.Leader, id), admin.OperateRoute.At(id).Do(ctx, api, admin.Operate{Lead: 1}))
				}
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func leadEtcd(ctx context.Context, s *servers, _ []*row) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	leader, err := etcdLeader(ctx, s.endpoints)
	if err != nil {
		return err
	}
	c, err := dialEtcd([]string{leader})
	if err != nil {
		return err
	}
	defer c.Close()
	first, err := c.Status(ctx, s.endpoints[0])
	if err == nil {
		_, err = c.MoveLeader(ctx, first.Header.MemberId)
	}
	return err
}
