package main

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// paired is two secured sites in a pair, whose catalog changes during their faults.
type paired struct {
	*witnessed
	tables, principals []string // that may exist
	revoked            []string
}

// pair is witness for a pair. When pegasus site status says yes, both sites must have the same catalog,
// without the access that was revoked at either. The site that is left must then serve every table.
func (w *world) pair() {
	w.withWitness(twosites.Options{Paired: true}, func(x *witnessed) {
		p := &paired{witnessed: x}
		p.create(0)
		p.grant(0)
		x.meanwhile = p.change
		x.probing(0, func(*twosites.Probes) { x.upset() })
		p.change()
		writer := x.cure()
		p.checkCatalogs()
		tables, err := x.sites.Control(writer).Tables(x.ctx, false)
		must(err)
		x.probing(writer, func(probes *twosites.Probes) { writer = x.loseOne(probes, writer) })
		for _, t := range tables {
			p.promise(writer, "kv", "set", t.Name, "k", "s", "v")
		}
		p.promise(writer, "security", "grant", "last", "--role", "monitor")
		w.counts.Pairs++
	})
}

// try runs a command that the site may refuse, and returns its exit status.
func (p *paired) try(site int, args ...string) (status int) {
	if err := p.sites.Run(p.ctx, site, nil, args...); err != nil {
		exit, is := errors.AsType[*exec.ExitError](err)
		if !is || exit.ExitCode() == exitUsage {
			must(err)
		}
		status = exit.ExitCode()
	}
	p.say("at %s, %s exits with %d", twosites.Names[site], strings.Join(args, " "), status)
	return status
}

func (p *paired) promise(site int, args ...string) {
	if err := p.sites.Await(p.ctx, func() error { return p.sites.Run(p.ctx, site, nil, args...) }); err != nil {
		fail(promisePair, "pegasus site status has said yes, but at %s: %v", twosites.Names[site], err)
	}
}

func (p *paired) create(site int) {
	if name := fmt.Sprint("new", p.rng.IntN(3)); p.try(site, "table", "create", name, "--partitions", "2") == 0 {
		p.tables = append(p.tables, name)
	}
}

func (p *paired) grant(site int) {
	if name := p.unique("user"); p.try(site, "security", "grant", name, "--role", "monitor") == 0 {
		p.principals = append(p.principals, name)
	}
}

// exitPending is the status of a revocation that only one site has.
const exitUsage, exitPending = 2, 11

// change tries two changes at each site.
func (p *paired) change() {
	pick := func(names []string) string { return append(slices.Clip(names), "none")[p.rng.IntN(max(1, len(names)))] }
	for _, site := range []int{0, 0, 1, 1} {
		switch p.rng.IntN(8) {
		case 0, 1:
			p.create(site)
		case 2:
			p.try(site, "table", "drop", pick(p.tables), "--yes")
		case 3:
			p.try(site, "table", "rename", pick(p.tables), fmt.Sprint("new", p.rng.IntN(3)))
		case 4:
			p.try(site, "table", "swap", "new0", fmt.Sprint("new", 1+p.rng.IntN(2)), "--yes")
		case 5:
			p.try(site, "table", "env", "set", twosites.Table(0), "business.info="+p.unique("note"))
		case 6:
			p.grant(site)
		default:
			name := pick(p.principals)
			if p.catalog(site)["grant monitor to "+name] {
				if status := p.try(site, "security", "revoke", name, "--role", "monitor"); status == 0 || status == exitPending {
					p.revoked = append(p.revoked, name)
				}
			}
		}
	}
}

// catalog describes a site's tables, envs and grants.
func (p *paired) catalog(site int) map[string]bool {
	tables, err := p.sites.Control(site).Tables(p.ctx, false)
	must(err)
	policy, err := p.sites.Control(site).Policy(p.ctx)
	must(err)
	all := map[string]bool{}
	for _, t := range tables {
		all[fmt.Sprint("table ", t.Name, t.Envs)] = true
	}
	for _, g := range policy.Grants {
		all["grant "+g.String()] = true
	}
	return all
}

func (p *paired) checkCatalogs() {
	east, west := p.catalog(0), p.catalog(1)
	if !maps.Equal(east, west) {
		fail(promisePair, "pegasus site status says yes, but east has %v, and west %v", east, west)
	}
	for _, name := range p.revoked {
		if east["grant monitor to "+name] {
			fail(promisePair, "the grant of %s was revoked, and is back", name)
		}
	}
}
