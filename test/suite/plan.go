package main

import (
	"runtime"
	"slices"
	"sync"
)

// mode is a way to compile tests, as a flag of go test.
type mode string

const (
	plain    mode = "-race=false"
	raced    mode = "-race"
	released mode = "-tags=" + releaseTag
)

// job is one go test command.
type job struct {
	pkg   pkg
	mode  mode
	tests []string
}

// stage runs its jobs, width of them at a time. Stages run one after the other.
type stage struct {
	width int
	jobs  []job
}

// run calls do for each job. Half of the workers begin with the jobs that wait for processes, and half with the others.
// Each such job starts many nodes, and too many of those starve each other until their elections fail.
func (s stage) run(do func(job)) {
	waiting, others := make(chan job, len(s.jobs)), make(chan job, len(s.jobs))
	for _, j := range s.jobs {
		if j.pkg.waits {
			waiting <- j
		} else {
			others <- j
		}
	}
	close(waiting)
	close(others)
	var workers sync.WaitGroup
	for i := range s.width {
		queues := []chan job{waiting, others}
		if i%2 == 1 {
			slices.Reverse(queues)
		}
		workers.Go(func() {
			for _, queue := range queues {
				for j := range queue {
					do(j)
				}
			}
		})
	}
	workers.Wait()
}

// crowded is how many tests that mostly wait run at once.
var crowded = runtime.NumCPU() + 1

// plan puts each test into one job. The tests that wait for processes and those of very
// many steps start first, so that the processors are busy to the end. Release tests start large programs, such as
// Spark and Kubernetes, and so get a narrower stage.
func plan(packages []pkg) []stage {
	var waiting, stepping, others, release, solitary []job
	for _, p := range packages {
		for _, m := range p.distinctMarks() {
			switch j := p.job(m); {
			case m.alone:
				solitary = append(solitary, j)
			case m.release:
				release = append(release, j)
			case p.waits:
				waiting = append(waiting, j)
			case m.noRace:
				stepping = append(stepping, j)
			default:
				others = append(others, j)
			}
		}
	}
	return []stage{{crowded + 1, slices.Concat(waiting, stepping, others)}, {crowded, release}, {1, solitary}}
}

// tier returns the packages with only those tests that have the directive soak, or only the others.
func tier(packages []pkg, soak bool) []pkg {
	packages = slices.Clone(packages)
	for i, p := range packages {
		packages[i].tests = slices.DeleteFunc(slices.Clone(p.tests), func(t test) bool { return t.soak != soak })
	}
	return packages
}

func (p pkg) distinctMarks() (all []marks) {
	for _, t := range p.tests {
		if !slices.Contains(all, t.marks) {
			all = append(all, t.marks)
		}
	}
	return all
}

// job returns the job of the tests that have exactly these marks.
func (p pkg) job(m marks) job {
	j := job{pkg: p, mode: raced}
	if m.release {
		j.mode = released
	} else if m.noRace {
		j.mode = plain
	}
	for _, t := range p.tests {
		if t.marks == m {
			j.tests = append(j.tests, t.name)
		}
	}
	return j
}

func jobsOf(stages []stage) (jobs []job) {
	for _, s := range stages {
		jobs = append(jobs, s.jobs...)
	}
	return jobs
}
