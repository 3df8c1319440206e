// Package twosites runs two linked clusters and a witness as real processes, for drills and checkers.
// A third cluster is optional.
package twosites

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// Options of Start. Binary, Dir, Broker, Nodes and Tables are required.
type Options struct {
	Binary, Dir, Broker string
	Nodes, Tables       int
	// ToKafka, if set, are the proxies through which each site reaches Broker. The caller owns them.
	ToKafka [2]*tcpproxy.Proxy
	// Topics begins the names of the links' topics.
	Topics string
	// Replicas is that of each table, by default Nodes.
	Replicas int
	// OtherIDs creates the tables of the second site in the opposite order.
	OtherIDs bool
	// Direction is that of each link, by default standby.
	Direction string
	// LinkKeys are further keys of each link. NAME stands for the link's name.
	LinkKeys string
	// ToThird, if set, adds a third site, and has the further keys of its links from each of the two.
	ToThird string
	// Manual leaves out the witness and the strict fence.
	Manual bool
	// Paired secures both sites, and makes them a pair with pegasus site pair. LinkKeys are then keys
	// of the pair. It excludes Topics, OtherIDs, Direction, ToThird and Manual.
	Paired bool
	// Settings are further sections of each node's YAML, and Env the environment of each site's nodes.
	Settings string
	Env      [2][]string
}

// Names are those of the two clusters and of their contexts. The context Both has both, in that order.
var Names = [2]string{"east", "west"}

// Both is the context of both sites.
const Both = "both"

// Sites are two clusters with standby links from the first to the second, and a witness. Each reaches
// the other's control plane and the witness through proxies. Clients reach them directly.
type Sites struct {
	Options
	Clusters [2]*harness.Cluster
	Witness  harness.Process
	// third is nil without ToThird. The others reach it directly, and it reaches them so.
	third *harness.Cluster

	pairFile    []byte // what pegasus site pair has printed
	witnessAddr string
	toPeer      [2][]*tcpproxy.Proxy
	toWitness   [2]*tcpproxy.Proxy
}

// Table names the ith table, and its link.
func Table(i int) string { return fmt.Sprintf("t%d", i) }

// Start returns once the standby could take over. The caller calls Close, also after an error.
func Start(ctx context.Context, opts Options) (*Sites, error) {
	s := &Sites{Options: opts}
	for _, step := range []func(context.Context) error{s.launch, s.launchThird, s.createTables, s.pair, s.Apply} {
		if err := step(ctx); err != nil {
			return s, err
		}
	}
	return s, s.AwaitReady(ctx, 1)
}

func (s *Sites) newCluster(site int) *harness.Cluster {
	return &harness.Cluster{
		Binary: s.Binary, Dir: filepath.Join(s.Dir, Name(site)), Name: Name(site), ID: site + 1, Settings: s.Settings,
		MetaSettings: []string{fmt.Sprint("replicas: ", s.Nodes)}, CommandEnv: s.commandEnv(),
	}
}

func (s *Sites) launch(ctx context.Context) (err error) {
	if s.witnessAddr, err = testenv.ReserveAddr(); err != nil {
		return err
	}
	for i := range Names {
		c := s.newCluster(i)
		s.Clusters[i] = c
		if err := os.MkdirAll(c.Dir, 0o700); err != nil {
			return err
		}
		for range s.Nodes {
			n, err := c.Add()
			if err != nil {
				return err
			}
			n.Env = s.Env[i]
			p, err := tcpproxy.New(n.Meta)
			if err != nil {
				return err
			}
			s.toPeer[1-i] = append(s.toPeer[1-i], p)
		}
		if s.toWitness[i], err = tcpproxy.New(s.witnessAddr); err != nil {
			return err
		}
		if err := s.launchNodes(ctx, i); err != nil {
			return err
		}
	}
	_, err = harness.Output(s.Command(ctx, "context", "set", Both, "--sites", strings.Join(Names[:], ",")))
	if err != nil || s.Manual {
		return err
	}
	return s.StartWitness(ctx)
}

func (s *Sites) launchNodes(ctx context.Context, site int) error {
	if s.Paired {
		return s.launchSecured(ctx, site)
	}
	return cmp.Or(s.Clusters[site].Launch(s.Nodes), s.Run(ctx, site, nil, "context", "set", Names[site]))
}

// StartWitness starts the witness on its data directory, and waits until it answers.
func (s *Sites) StartWitness(ctx context.Context) error {
	cmd := s.Command(context.WithoutCancel(ctx), "witness", "--data-dir", s.WitnessDir(), "--listen", s.witnessAddr)
	witness := direct.Options{Metas: []string{s.witnessAddr}}
	if s.Paired {
		cmd.Args = append(cmd.Args, "--advertise", s.witnessAddr)
		witness.Secured, witness.TLS.CAFile = true, filepath.Join(s.WitnessDir(), "ca.crt")
	}
	if err := s.Witness.Exec("the witness", filepath.Join(s.Dir, "witness.log"), cmd); err != nil {
		return err
	}
	return s.Witness.Await(ctx, 20*time.Millisecond, func() error {
		_, err := witness.Control(testenv.Patience).Witness(ctx, nil)
		return err
	})
}

// WitnessDir is the witness's data directory.
func (s *Sites) WitnessDir() string { return filepath.Join(s.Dir, "witness") }

func (s *Sites) createTables(ctx context.Context) error {
	for site := range s.all() {
		for i := range s.Tables {
			if s.OtherIDs && site == 1 {
				i = s.Tables - 1 - i
			}
			if err := testenv.Retry(ctx, testenv.Patience, func(ctx context.Context) error {
				if nodes, err := s.Control(site).Nodes(ctx); len(nodes) < s.Nodes { // else one node may get all partitions
					return cmp.Or(err, errors.New("a node has yet to join"))
				}
				if s.Paired && site == 1 { // the pair creates it
					return nil
				}
				_, err := admin.CreateTableRoute.Call(ctx, s.Control(site), admin.Create{Name: Table(i), Partitions: 2, Replicas: cmp.Or(s.Replicas, s.Nodes), IfNotExists: true})
				return err
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Apply applies the links at all sites.
func (s *Sites) Apply(ctx context.Context) (err error) {
	for site := range s.all() {
		err = cmp.Or(err, s.ApplyAt(ctx, site))
	}
	return err
}

// ApplyAt applies the links at one site.
func (s *Sites) ApplyAt(ctx context.Context, site int, flags ...string) error {
	file := filepath.Join(s.Dir, Name(site)+".yaml")
	write := s.linksAt(site).Write
	if s.Paired {
		write = func(file string) error { return s.writePairAt(site, file) }
	}
	if err := write(file); err != nil {
		return err
	}
	args := append([]string{"link", "apply", "-f", file}, flags...)
	return testenv.Retry(ctx, testenv.Patience, func(ctx context.Context) error { return s.Run(ctx, site, nil, args...) })
}

// linksAt returns the links file of a site, which has the addresses of that site's proxies.
func (s *Sites) linksAt(site int) *linksfile.File {
	f, keys := linksfile.New(s.Broker), s.LinkKeys
	for _, c := range s.all() {
		f.Clusters = append(f.Clusters, c.Entry())
	}
	if site != Third {
		peer := &f.Clusters[1-site]
		peer.Metas = nil
		for _, p := range s.toPeer[site] {
			peer.Metas = append(peer.Metas, p.Addr)
		}
		if s.ToKafka[site] != nil {
			f.Kafka.Broker = s.ToKafka[site].Addr
		}
	}
	if !s.Manual {
		f.Witness, keys = s.toWitness[site%2].Addr, linksfile.Join(keys, "fence: strict, witness: third")
	}
	for i := range s.Tables {
		f.Link(linksfile.Link{
			Table: Table(i), Direction: cmp.Or(s.Direction, "standby"), Topic: s.topic(0, i), ReverseTopic: s.topic(1, i),
			Keys: strings.ReplaceAll(keys, "NAME", Table(i)),
		})
	}
	s.addThirdLinks(f)
	return f
}

// topic names the topic to which a site publishes the ith table.
func (s *Sites) topic(site, i int) string { return s.Topics + Name(site) + "." + Table(i) }

// Command returns a pegasus command that knows the contexts.
func (s *Sites) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.Binary, args...)
	cmd.Env = append(os.Environ(), s.commandEnv()...)
	return cmd
}

func (s *Sites) commandEnv() []string {
	return []string{"PEGASUS_CLIENT_CONTEXTS_FILE=" + filepath.Join(s.Dir, "contexts.yaml")}
}

// Run runs a command at a site, and decodes its output into result unless that is nil, also if it fails.
func (s *Sites) Run(ctx context.Context, site int, result any, args ...string) error {
	return s.Cluster(site).Run(ctx, result, args...)
}

// Control returns a site's admin API.
func (s *Sites) Control(site int) *admin.HTTP {
	return s.AsAdmin(site).Control(testenv.Patience)
}

// AwaitReady waits until pegasus site status, run at the standby, says yes.
func (s *Sites) AwaitReady(ctx context.Context, standby int) error {
	return s.Await(ctx, func() error { return s.Run(ctx, standby, nil, "site", "status", "--peer", Names[1-standby]) })
}

// Await repeats try until it succeeds, and rarely enough to leave the processors to the sites.
func (s *Sites) Await(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	return harness.Poll(ctx, 500*time.Millisecond, try)
}

// Connect sets what passes from a site to its peer, and to the witness.
func (s *Sites) Connect(site int, peer, witness tcpproxy.Passing) {
	for _, p := range s.toPeer[site] {
		p.Set(peer)
	}
	s.toWitness[site].Set(witness)
}

// Failovers returns the states of a site's automatic failovers that are done, the newest first.
func (s *Sites) Failovers(ctx context.Context, site int) (done []handover.SiteState, err error) {
	jobs, err := s.Control(site).Jobs(ctx)
	for _, j := range jobs {
		var state handover.State
		if j.Kind == handover.KindSite && j.Phase == string(job.Done) && json.Unmarshal(j.Data, &state) == nil && state.Site != nil && state.Site.MaxLoss > 0 {
			done = append(done, *state.Site)
		}
	}
	return done, err
}

// Close kills all processes, and reports those that had ended by themselves.
func (s *Sites) Close() (err error) {
	s.Witness.Kill()
	surprises := s.Witness.Surprises()
	for i := range Names {
		for _, p := range append(s.toPeer[i], s.toWitness[i]) {
			if p != nil {
				p.Close()
			}
		}
	}
	for _, c := range s.all() {
		if c != nil {
			c.Kill()
			for _, n := range c.Nodes {
				surprises = append(surprises, n.Surprises()...)
			}
		}
	}
	if len(surprises) > 0 {
		return errors.New(strings.Join(surprises, "\n"))
	}
	return nil
}
