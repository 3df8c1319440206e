package topologies

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// recovery is the checker "recovery". It plays an operator who does only what findings and refusals say,
// and remembers the states from which that has worked.
type recovery map[string]bool

func (r recovery) check(w *world) error {
	if r["unsettled"+w.key(false)] {
		return nil
	}
	r["unsettled"+w.key(false)] = true
	for lost := range uint8(len(w.planes) + 1) {
		n := w.next(note(fmt.Sprint("recover without cluster ", lost)))
		n.lost = lost
		s := search{recovers: r, tried: map[string]bool{}}
		if !s.from(n) {
			return fmt.Errorf("recovery: no printed command helps in %s\n%s", s.last.history(), strings.Join(s.said, "\n"))
		} else if s.err != nil {
			return s.err
		}
	}
	return nil
}

type search struct {
	recovers recovery
	tried    map[string]bool
	err      error
	last     *world   // the first dead end
	said     []string // there
}

// maxTried bounds the states of one search.
const maxTried = 100

func (s *search) from(w *world) bool {
	if w.pass(cut{}, lease); w.err != nil {
		s.err = fmt.Errorf("%w in %s", w.err, w.history())
		return true
	}
	key := w.key(false)
	if s.recovers[key] || s.tried[key] || len(s.tried) > maxTried {
		return s.recovers[key]
	}
	s.tried[key] = true
	if s.err = w.checkStatus(); s.err != nil {
		return true
	}
	works, todo, said := w.status()
	for i := 0; i < len(todo) && !works; i++ {
		n := w.next(todo[i])
		if err := n.follow(todo[i]); err != nil {
			said, todo = append(said, fmt.Sprintf("%s: %v", todo[i], err)), w.read(todo, todo[i], err.Error())
		}
		works = n.key(false) != key && s.from(n)
	}
	if s.recovers[key] = works; !works && s.last == nil {
		s.last, s.said = w, said
	}
	return works
}

// checkStatus is the checker "status": if a standby shows no obstacle to a failover, the job finds none.
func (w *world) checkStatus() error {
	for _, p := range w.planes {
		for _, stored := range p.Links {
			if p.ID == w.lost || p.Writer() || stored.Inbound == nil || len(p.Links) == 1 || p.Table().FailoverObstacle(stored) != "" {
				continue
			}
			a, k := &attempt{command: command{at: p.ID}, w: w}, p.Describe(stored.Name)
			job := handover.Job{Here: p.Remote(), Network: a, Clock: a}
			if err := job.CheckTakeover(context.Background(), &k, nil); err != nil {
				return fmt.Errorf("status: %s shows no obstacle at %d, but %w, in %s", k.Name, p.ID, err, w.history())
			}
		}
	}
	return nil
}

// status runs pegasus link why for every link.
func (w *world) status() (works bool, todo []advice, said []string) {
	if works = slices.ContainsFunc(w.planes, w.writes); works && w.lost != 0 {
		return true, nil, nil
	}
	var sites []*linkverdict.Site
	running := &admin.LinkSide{State: admin.LinkRunning}
	for _, p := range w.planes {
		s := &linkverdict.Site{Name: linkplane.Name(p.ID), ID: p.ID, Flag: "--context " + linkplane.Name(p.ID)}
		for _, stored := range p.Links {
			k := p.Table().Describe(stored.Name)
			if k.Stream != nil {
				k.Out = running
			}
			if k.Inbound != nil {
				k.In = running
			}
			s.Links = append(s.Links, k)
		}
		if sites = append(sites, s); p.ID == w.lost {
			s.Links, s.Err = nil, admin.ErrUnreachable
		}
	}
	judged := map[string]bool{} // both ends have the same findings
	once := func(k *admin.Link) bool { defer func() { judged[k.Name] = true }(); return !judged[k.Name] }
	for _, s := range sites {
		for _, d := range linkverdict.Judge(s, sites, once) {
			for _, f := range d.Findings {
				if f.Severity >= linkverdict.Warning {
					works = false
					todo, said = w.read(todo, advice{at: s.ID, link: d.Near.Name}, f.Fix), append(said, d.Near.Name+": "+f.What+": "+f.Fix)
				}
			}
		}
	}
	slices.Sort(said)
	return works, todo, slices.Compact(said)
}

// advice is something that a text tells the operator to do.
type advice struct {
	verb, link, to, peers string
	at                    uint8
	force, override       bool
}

func (a advice) String() string {
	return fmt.Sprintf("as printed: %s %s%s%s at %d, force %t, override %t", a.verb, a.link, a.peers, strings.TrimSuffix(" to "+a.to, " to "), a.at, a.force, a.override)
}

// The changes of the links file that texts ask for.
const (
	makeTwoWay  = "direction: standby"
	dropFence   = "fence: best-effort"
	dropWitness = "without its witness"
	applyAll    = "apply -f FILE --all"
)

var commandPattern = regexp.MustCompile(`^(?:link|site) (switch|failover|failback|rm|resync|resolve)(?: --link)?(?: (l\d\d))?(?: --peer ([\d,]*\d))?` +
	`(?: --to (\w+))?(?: --dry-run| --keep)?( --force)?(?: (?:--context|at) (\d))?( there)?`)

var (
	linkPattern    = regexp.MustCompile(`(?:^|[^-])link "?(l\d\d)`)
	contextPattern = regexp.MustCompile(`--context (\d)`)
)

// read adds the advice in a text, which is a finding on a link or the refusal of a command.
func (w *world) read(todo []advice, of advice, text string) []advice {
	add := func(a advice) {
		// The override is only for an operator who knows that a cluster is stopped.
		if a.at != w.lost && (!a.override || w.lost != 0 && !a.force) && !slices.Contains(todo, a) {
			todo = append(todo, a)
		}
	}
	for _, rest := range strings.Split(text, "pegasus ")[1:] {
		if m := commandPattern.FindStringSubmatch(rest); m != nil {
			a := advice{verb: m[1], link: m[2], peers: m[3], to: m[4], force: m[5] != "", at: of.at}
			if m[6] != "" {
				a.at = m[6][0] - '0'
			} else if a.link != "" && (m[7] != "" || w.plane(a.at).Named(a.link) == nil) {
				a.at = strings.Trim(a.link[1:], linkplane.Name(of.at))[0] - '0'
			}
			add(a)
		}
	}
	for _, change := range []string{makeTwoWay, dropFence, dropWitness, applyAll} {
		if strings.Contains(text, change) {
			a := advice{verb: change, link: of.link, at: of.at, override: strings.Contains(text, linkrole.OverrideFlag)}
			if m := linkPattern.FindStringSubmatch(text); m != nil {
				a.link = m[1]
			}
			if m := contextPattern.FindStringSubmatch(text); m != nil {
				a.at = m[1][0] - '0'
			}
			add(a)
		}
	}
	if strings.Contains(text, "add "+linkrole.OverrideFlag) {
		of.override = true
		add(of)
	}
	return todo
}

func (w *world) follow(a advice) error {
	p, here := w.plane(a.at), cut{at: a.at}
	job := command{at: a.at, kind: a.verb, spec: handover.Spec{To: a.to, Force: a.force, RiskTwoWriters: a.override}}
	for _, k := range p.Links {
		if k.Name == a.link || strings.Contains(a.peers, k.Remote) && k.Inbound != nil {
			job.links = append(job.links, k.Name)
		}
	}
	switch {
	case a.verb == applyAll:
		return w.applyAll(w.file)
	case a.verb == makeTwoWay:
		return w.makeTwoWay(a.link)
	case len(job.links) == 0:
		return nil
	}
	switch a.verb {
	case dropFence, dropWitness:
		e := w.file[slices.IndexFunc(w.file, func(e entry) bool { return e.name == a.link })]
		if e.fence = strict; a.verb == dropFence {
			e.fence = bestEffort
		}
		return w.edit(here, a.override, nil, e)
	case "rm":
		return w.edit(here, a.override, job.links)
	case "resync":
		return p.Run(func(t *linkrole.Table) error { return t.Resync(a.link, new(admin.Because)) })
	case "resolve":
		return p.Run(func(t *linkrole.Table) error {
			return t.Resolve(a.link, &admin.Resolve{Resolution: metaapi.ResolveKeep})
		})
	case "switch": // the command line starts it at its target
		if job.kind = handover.KindSwitchover; len(a.to) == 1 && p.RemoteID(a.to) != w.lost {
			job.at = p.RemoteID(a.to)
		}
	}
	return (&attempt{command: job, w: w}).run()
}

// applyAll is pegasus link apply --all. Tables that it links anew were independent until then.
func (w *world) applyAll(file topology) (err error) {
	if w.lost != 0 {
		return nil
	}
	w.file, w.unfenced = file, 0xff
	for _, p := range w.planes {
		err = errors.Join(err, w.edit(cut{at: p.ID}, false, nil, file...))
	}
	return err
}

// makeTwoWay gives a link direction: standby. For link lint to accept that, each pair of clusters gets
// one two-way link, which keeps the name of a link that has failed over.
func (w *world) makeTwoWay(link string) error {
	if w.lost != 0 {
		return nil
	}
	w.unfenced = 0xff
	first := link[2] - '0' // its target
	var file topology
	for _, pair := range [][2]uint8{{1, 2}, {1, 3}, {2, 3}}[:2*len(w.planes)-3] {
		if pair[1] == first {
			pair[0], pair[1] = pair[1], pair[0]
		}
		old := slices.DeleteFunc(slices.Clone(w.file), func(e entry) bool { return !e.joins(pair[0], pair[1]) })
		e := entry{name: fmt.Sprintf("l%d%d", pair[0], pair[1]), from: pair[0], to: pair[1], direction: links.Standby}
		if len(old) == 2 {
			if k := w.plane(old[1].to).Named(old[1].name); k != nil && k.HasFencedPeer() && old[0].name != link {
				slices.Reverse(old)
			}
			if err := w.removeEverywhere(old[1]); err != nil {
				return err
			}
		}
		if len(old) > 0 {
			e.name, e.fence = old[0].name, old[0].fence
		}
		file = append(file, e)
	}
	return w.applyAll(file)
}

func (w *world) removeEverywhere(e entry) (err error) {
	for _, at := range []uint8{e.from, e.to, e.from} { // a refusal names the end to begin with
		if w.plane(at).Named(e.name) != nil {
			err = w.edit(cut{at: at}, false, []string{e.name})
		}
	}
	return err
}
