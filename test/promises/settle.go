package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const (
	// statusLag is the longest that a status may be green while its copy lacks writes, or red after
	// its cure. docs/guarantees.md states it.
	statusLag = 90 * time.Second
	// curePause is how long a status is red with the same advice before the operator follows it.
	curePause = 3 * time.Second
	// cureAgain is how long a cure may take before it is repeated, at most maxCures times in all.
	cureAgain = 20 * time.Second
	maxCures  = 4
	pollPause = 400 * time.Millisecond
)

// verdict is what became of one look at a status. The zero value means that it is green, and that its
// copy has every write.
type verdict struct {
	red, fix string // what a red status says, and its advice
	lagging  error  // why the copy of a green status is not complete yet
}

// watch follows one status after a step. look fails the seed where a status makes a false statement.
type watch struct {
	promise, name string
	look          func(p *admin.Protection) verdict

	deadline time.Time
	fix      string    // of the last look
	due      time.Time // when it is followed
	cures    int
}

// settle holds every status to its word, and runs the commands of red ones, until all are green.
func (w *world) settle() {
	watches := []*watch{w.watchLink(), w.watchFeed(), w.watchMirror(w.anyTable())}
	for _, name := range tableNames {
		watches = append(watches, w.watchArchive(name))
	}
	w.await(watches...)
	w.restoreFromThePast(w.anyTable())
}

func (w *world) await(watches ...*watch) {
	for _, x := range watches {
		x.deadline = time.Now().Add(statusLag)
	}
	for len(watches) > 0 {
		var open []*watch
		for _, x := range watches {
			if v := x.look(w.protection()); v != (verdict{}) {
				w.follow(x, v)
				open = append(open, x)
			}
		}
		watches = open
		if len(open) > 0 {
			must(retry.Sleep(w.ctx, pollPause))
		}
	}
}

func (w *world) protection() *admin.Protection {
	var p admin.Protection
	w.eventually(func(ctx context.Context) (err error) {
		p, err = control(w.east).Protection(ctx)
		return err
	})
	return &p
}

// follow does what an operator would about a status that is not settled.
func (w *world) follow(x *watch, v verdict) {
	now := time.Now()
	switch {
	case now.After(x.deadline) && v.red == "":
		fail(x.promise, "%s is green, but after %s its copy is not complete: %v", x.name, statusLag, v.lagging)
	case now.After(x.deadline):
		fail(promiseCure, "%s is still red after %d commands and %s: %s; it advises: %s", x.name, x.cures, statusLag, v.red, v.fix)
	case v.fix != x.fix:
		x.fix, x.due = v.fix, now.Add(curePause)
		if v.red != "" {
			w.say("%s is red: %s; it advises: %s", x.name, v.red, v.fix)
		}
	case now.After(x.due) && x.cures < maxCures && commandIn(v.fix) != "":
		w.cure(commandIn(v.fix))
		x.cures++
		x.due, x.deadline = time.Now().Add(cureAgain), time.Now().Add(statusLag)
	}
}

// commands run to the end of their line.
var commands = regexp.MustCompile(`pegasus [a-z].*`)

// commandIn returns the last command of an advice. Of the choices of a diverged link that is the one
// which makes the target equal to its source.
func commandIn(advice string) string {
	all := commands.FindAllString(advice, -1)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1]
}

// cure runs a printed command in a shell, and confirms it if it asks. Whether it has helped is for the
// status to say.
func (w *world) cure(command string) {
	w.counts.Cures++
	command = strings.ReplaceAll(command, "-f FILE", "-f "+w.path("links.yaml"))
	if strings.HasPrefix(command, "pegasus backup copy ") {
		command += " " + w.keyFlag()
	}
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	for _, line := range []string{command, command + " --yes"} {
		cmd := exec.CommandContext(ctx, "sh", "-c", line)
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(w.east.Binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
		_, err := harness.Output(cmd)
		w.say("operator: %s: %v", line, err)
		if err == nil || !strings.Contains(err.Error(), "--yes") {
			return
		}
	}
}

// flowVerdict judges the link or feed of a name that leaves east. Without one, the verdict is not zero.
func flowVerdict(p *admin.Protection, name string) verdict {
	for _, f := range p.Flows {
		switch {
		case f.Link != name || f.From != "east":
		case f.Stage != "":
			return verdict{red: f.What, fix: f.Fix}
		default:
			return verdict{}
		}
	}
	return verdict{red: fmt.Sprintf("cluster protection does not list %s", name)}
}
