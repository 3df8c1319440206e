package main

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// job is one run of go test.
type job struct {
	flags, packages []string
}

// lane runs its jobs in order, width of them at a time.
type lane struct {
	width int
	jobs  []job
}

// stage is lanes that run side by side. Stages run one after the other.
type stage []lane

// crowded is how many tests that mostly wait run at once.
var crowded = runtime.NumCPU() + 1

func planQuick([]pkg) []stage {
	return []stage{{{1, []job{{flags: []string{"-short", fmt.Sprint("-p=", crowded+1)}, packages: []string{"./..."}}}}}}
}

// planTest keeps the processors busy with tests that compute, while other tests wait for processes.
func planTest(packages []pkg) []stage {
	var waiting, computing, solitary []job
	for _, p := range longestFirst(packages) {
		for _, group := range p.groups(false) {
			j := p.job(group)
			switch {
			case group[0].alone:
				solitary = append(solitary, j)
			case p.waits:
				waiting = append(waiting, j)
			default:
				computing = append(computing, j)
			}
		}
	}
	width := runtime.NumCPU()/2 + 1
	return []stage{{{width, waiting}, {width, computing}}, {{1, solitary}}}
}

func planRelease(packages []pkg) []stage {
	var jobs []job
	for _, p := range longestFirst(packages) {
		for _, group := range p.groups(true) {
			jobs = append(jobs, p.job(group))
		}
	}
	return []stage{{{crowded, jobs}}}
}

func longestFirst(packages []pkg) []pkg {
	return slices.SortedStableFunc(slices.Values(packages), func(a, b pkg) int { return cmp.Compare(b.size, a.size) })
}

// groups divides the tests of a tier into those that can run together.
func (p pkg) groups(release bool) (groups [][]test) {
	for _, t := range p.tests {
		if t.release != release {
			continue
		}
		i := slices.IndexFunc(groups, func(g []test) bool { return g[0].noRace == t.noRace && g[0].alone == t.alone })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], t)
	}
	return groups
}

func (p pkg) job(group []test) job {
	var names []string
	for _, t := range group {
		names = append(names, t.name)
	}
	flags := []string{"-run=^(" + strings.Join(names, "|") + ")$"}
	if p.waits {
		flags = append(flags, fmt.Sprint("-parallel=", crowded))
	}
	if group[0].release {
		flags = append(flags, "-tags="+releaseTag)
	} else if !group[0].noRace {
		flags = append(flags, "-race")
	}
	return job{flags: flags, packages: []string{p.dir}}
}
