package main

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// mode is a way to compile tests, as a flag of go test.
type mode string

const (
	plain    mode = "-race=false"
	raced    mode = "-race"
	released mode = "-tags=" + releaseTag
)

// job is one run of a package's test binary.
type job struct {
	pkg   pkg
	mode  mode
	flags []string
}

// stage runs its jobs in order, width of them at a time. Stages run one after the other.
type stage struct {
	width int
	jobs  []job
}

// crowded is how many tests that mostly wait run at once.
var crowded = runtime.NumCPU() + 1

func planQuick(packages []pkg) []stage {
	var jobs []job
	for _, p := range packages {
		if len(p.groups(test{})) > 0 {
			jobs = append(jobs, job{p, plain, []string{"-test.short"}})
		}
	}
	return []stage{{crowded + 2, jobs}}
}

func planTest(packages []pkg) []stage     { return planMixed(packages, test{}) }
func planVariants(packages []pkg) []stage { return planMixed(packages, test{variant: true}) }

// planMixed starts the tests that wait for processes first, and then those of very many steps, so that
// the processors are busy to the end.
func planMixed(packages []pkg, tier test) []stage {
	var waiting, stepping, others, solitary []job
	for _, p := range packages {
		for _, group := range p.groups(tier) {
			j := p.job(group, raced)
			if group[0].noRace {
				j.mode = plain
			}
			switch {
			case group[0].alone:
				solitary = append(solitary, j)
			case p.waits:
				waiting = append(waiting, j)
			case j.mode == plain:
				stepping = append(stepping, j)
			default:
				others = append(others, j)
			}
		}
	}
	slices.SortStableFunc(waiting, func(a, b job) int { return cmp.Compare(b.mode, a.mode) }) // plain ones need no second build of the server
	return []stage{{crowded + 1, slices.Concat(waiting, stepping, others)}, {1, solitary}}
}

func planRelease(packages []pkg) []stage {
	var jobs []job
	for _, p := range packages {
		for _, group := range p.groups(test{release: true}) {
			jobs = append(jobs, p.job(group, released))
		}
	}
	return []stage{{crowded, jobs}}
}

// folder is where a job's binary stays. Go caches none, but does not link one that is up to date,
// which takes longer than most packages' tests.
func (j job) folder() string {
	name := map[mode]string{plain: "plain", raced: "race", released: releaseTag}[j.mode]
	return fmt.Sprintf(".cache/tests/%s/%d/", name, j.pkg.namesakes)
}

// groups divides the tests that have a tier's marks into those that can run together.
func (p pkg) groups(tier test) (groups [][]test) {
	for _, kind := range []test{{}, {noRace: true}, {alone: true}, {noRace: true, alone: true}} {
		other := func(t test) bool { return t != test{t.name, tier.release, tier.variant, kind.noRace, kind.alone} }
		if group := slices.DeleteFunc(slices.Clone(p.tests), other); len(group) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

func (p pkg) job(group []test, m mode) job {
	var names []string
	for _, t := range group {
		names = append(names, t.name)
	}
	flags := []string{"-test.run=^(" + strings.Join(names, "|") + ")$"}
	if p.waits {
		flags = append(flags, fmt.Sprint("-test.parallel=", crowded))
	}
	return job{p, m, flags}
}
