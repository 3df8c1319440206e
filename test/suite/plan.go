package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// job is one run of go test.
type job struct {
	flags, packages []string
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
		jobs = add(jobs, p, p.output("plain"), "-short", fmt.Sprint("-p=", crowded+1))
	}
	return []stage{{2, jobs}}
}

// planTest starts the tests that wait for processes first, so that the processors are busy to the end.
// The packages that need no flags of their own run beside them, in one go command.
func planTest(packages []pkg) []stage {
	var whole, waiting, computing, solitary []job
	for _, p := range packages {
		for _, group := range p.groups(false) {
			flags := []string{p.output("plain")}
			if !group[0].noRace {
				flags = []string{p.output("race"), "-race"}
			}
			switch {
			case group[0].alone:
				solitary = append(solitary, p.job(group, flags...))
			case p.waits:
				waiting = append(waiting, p.job(group, flags...))
			case len(group) < len(p.tests) || group[0].noRace:
				computing = append(computing, p.job(group, flags...))
			default:
				whole = add(whole, p, append(flags, fmt.Sprint("-p=", crowded/2))...)
			}
		}
	}
	return []stage{{crowded + 1, slices.Concat(whole, waiting, computing)}, {1, solitary}}
}

func planRelease(packages []pkg) []stage {
	var jobs []job
	for _, p := range packages {
		for _, group := range p.groups(true) {
			jobs = append(jobs, p.job(group, p.output(releaseTag), "-tags="+releaseTag))
		}
	}
	return []stage{{crowded, jobs}}
}

// add puts a whole package into the job with these flags, since each go command takes a second.
func add(jobs []job, p pkg, flags ...string) []job {
	i := slices.IndexFunc(jobs, func(j job) bool { return slices.Equal(j.flags, flags) })
	if i < 0 {
		return append(jobs, job{flags, []string{p.dir}})
	}
	jobs[i].packages = append(jobs[i].packages, p.dir)
	return jobs
}

// output is the flag that keeps the test binary. Go caches none, but does not link one that is up to
// date, which takes longer than most packages' tests.
func (p pkg) output(build string) string {
	return fmt.Sprintf("-o=.cache/tests/%s/%d/", build, p.namesakes)
}

// groups divides the tests of a tier into those that can run together.
func (p pkg) groups(release bool) (groups [][]test) {
	for _, kind := range []test{{}, {noRace: true}, {alone: true}, {noRace: true, alone: true}} {
		other := func(t test) bool { return t != test{t.name, release, kind.noRace, kind.alone} }
		if group := slices.DeleteFunc(slices.Clone(p.tests), other); len(group) > 0 {
			groups = append(groups, group)
		}
	}
	return groups
}

func (p pkg) job(group []test, flags ...string) job {
	var names []string
	for _, t := range group {
		names = append(names, t.name)
	}
	if p.waits {
		flags = append(flags, fmt.Sprint("-parallel=", crowded))
	}
	return job{append(flags, "-run=^("+strings.Join(names, "|")+")$"), []string{p.dir}}
}
