package main

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The steps of this file are faults.

func (w *world) copyDir(from, to string) {
	_, err := harness.Output(exec.CommandContext(w.ctx, "cp", "-a", from, to))
	must(err)
}

func replaceDir(dir, by string) { must(errors.Join(os.RemoveAll(dir), os.Rename(by, dir))) }

// image copies east's disk, as of a crash or while it runs, and the client's knowledge of it.
func (w *world) image(to string) map[string]*tableHistory {
	if w.chance(0.5) {
		w.east.Kill()
		defer w.start(w.east)
	} else {
		w.east.Nodes[0].Pause()
		defer w.east.Nodes[0].Resume()
		w.pause(100 * time.Millisecond) // for system calls that were under way
	}
	w.copyDir(w.east.Nodes[0].DataDir, to)
	known := maps.Clone(w.live)
	for name, h := range known {
		known[name] = h.fork()
	}
	return known
}

func (w *world) abandon(histories map[string]*tableHistory) {
	for _, name := range tableNames {
		w.former = append(w.former, histories[name])
	}
}

// putBack replaces the disk of east, which is down, and the client's knowledge with an image.
func (w *world) putBack(image string, known map[string]*tableHistory) {
	w.say("east is rolled back")
	replaceDir(w.east.Nodes[0].DataDir, image)
	w.abandon(w.live)
	w.live = known
}

// rollBack puts east back to an image of its disk, perhaps with its clock, and perhaps while west is down.
func (w *world) rollBack() {
	image := w.path(w.unique("image"))
	known, taken := w.image(image), time.Now()
	w.writeBoth()
	[]func(){w.backUp, w.split, w.swap, w.restart, w.load, func() {}}[w.rng.IntN(6)]()
	w.writeBoth()
	w.settle()

	w.east.Kill()
	unseen := w.chance(0.5)
	if unseen {
		w.west.Kill()
	}
	w.putBack(image, known)
	if w.chance(0.4) {
		w.say("so is its clock")
		must(w.clock.set(-time.Since(taken)))
	}
	w.start(w.east)
	for range 1 + w.rng.IntN(8) { // its log may pass the end of the lost one
		w.writeBoth()
	}
	must(w.clock.set(0))
	if unseen {
		w.pause(2 * time.Second)
		w.east.Kill()
		w.start(w.west)
		w.pause(3 * time.Second)
		w.start(w.east)
	}
}

// reuseID loses a table that was backed up to a rollback, and gives its id to another.
func (w *world) reuseID() {
	image := w.path(w.unique("image"))
	lost := w.unique("lost")
	next := w.unique("next")
	known := w.image(image)
	fill := func(name string) *tableHistory {
		h := w.createTable(w.east, name)
		w.writeTo(w.east, name, h)
		w.run(w.east, nil, "archive", "start", name, "--to", w.folder(), "--cut-every", "1s")
		w.run(w.east, nil, "backup", "create", "--tables", name, "--to", w.folder(), "--wait")
		return h
	}
	h := fill(lost)
	w.east.Kill()
	w.putBack(image, known)
	w.start(w.east)
	if other := fill(next); other.table != h.table {
		fail(promiseSetUp, "%s has id %d, and %s had %d", next, other.table, lost, h.table)
	}
	w.restoreByName(lost, h)
	if err := w.try(w.east, nil, "backup", "rehearse", "--from", w.folder(), "--tables", lost+","+next, "--wait"); err != nil {
		fail(promiseRestore, "both tables with id %d have intact backups, but: %v", h.table, err)
	}
	w.run(w.east, nil, "table", "drop", next, "--yes")
}

// clone runs a copy of east's data directory beside it for a while. Both write to the folder and to Kafka.
func (w *world) clone() {
	dir := w.path(w.unique("clone"))
	must(os.Mkdir(dir, 0o700))
	twin, err := harness.OneNode(w.east.Binary, dir, w.east.Name, w.east.ID)
	must(err)
	defer twin.Kill()
	known := w.image(twin.Nodes[0].DataDir)
	w.start(twin)
	for range 3 {
		w.writeBoth()
		for _, name := range tableNames {
			w.writeTo(twin, name, known[name])
		}
		w.pause(time.Second)
	}
	w.abandon(known)
}

// withClockAhead runs fn while east's clock is wrong, and then corrects the clock.
func (w *world) withClockAhead(by time.Duration, fn func()) {
	w.say("east's clock jumps by %s", by)
	must(w.clock.set(by))
	fn()
	must(w.clock.set(0))
}

func (w *world) jumpClock() {
	by := []time.Duration{-time.Hour, 5 * time.Second, time.Hour}[w.rng.IntN(3)]
	w.withClockAhead(by, func() {
		w.writeBoth()
		w.pause(2 * time.Second)
	})
}

// unmount leaves an empty mount point in place of the folder for a while. Nothing is restorable then.
func (w *world) unmount() {
	folder, share := w.path("backups"), w.path("share")
	must(errors.Join(os.Rename(folder, share), os.Mkdir(folder, 0o755)))
	since := time.Now()
	w.writeBoth()
	if w.chance(0.3) {
		w.restart()
	}
	w.pause(4 * time.Second) // the archive tries to write meanwhile
	var p *admin.Protection
	w.eventually(func(context.Context) error {
		p = w.protection()
		return readSince(p, since)
	})
	for _, name := range tableNames {
		if r := p.RecoverableOf(w.live[name].table, w.folder()); r != nil && r.State == admin.RecoverableOK {
			fail(promiseRestore, "%s is shown as restorable from an empty mount point", name)
		}
	}
	must(errors.Join(os.Rename(folder, w.path(w.unique("hidden"))), os.Rename(share, folder)))
}

// damage deletes, truncates or changes one file of the folder or its mirror. A changed byte shows only when the file
// is read, so the operator's routine verification follows.
func (w *world) damage() {
	if w.chance(0.3) {
		w.damageIn(w.path("mirror"))
	} else {
		w.damageIn(w.path("backups"))
		w.wantMirrorIntact()
	}
}

func (w *world) damageIn(dir string) {
	var files []string
	kind := []string{"archive", "archive", "objects", "backups", "kept"}[w.rng.IntN(5)]
	_ = filepath.WalkDir(filepath.Join(dir, kind), func(path string, d fs.DirEntry, err error) error { // it may not exist
		if err == nil && d.Type().IsRegular() && d.Name()[0] != '.' {
			files = append(files, path)
		}
		return nil
	})
	if len(files) == 0 {
		return
	}
	file := files[len(files)-1-w.rng.IntN(min(len(files), 20))]
	data, err := os.ReadFile(file)
	must(errors.Join(err, os.Remove(file)))
	switch w.rng.IntN(3) {
	case 0:
		w.say("%s is deleted", file)
	case 1:
		w.say("%s is truncated", file)
		must(os.WriteFile(file, data[:len(data)/2], 0o644))
	default:
		w.say("%s has a wrong byte", file)
		data[w.rng.IntN(len(data))] ^= 0x10
		must(os.WriteFile(file, data, 0o644))
		w.say("verification: %v", w.try(w.east, nil, "backup", "verify", "file://"+dir, w.keyFlag()))
	}
}

// loseTail brings the broker back without its newest records, perhaps before west has read them.
func (w *world) loseTail() {
	image := w.path(w.unique("broker"))
	w.withoutKafka(func() { w.copyDir(w.path("kafka"), image) })
	unread := w.chance(0.5)
	if unread {
		w.west.Kill()
	}
	w.write(linked)
	w.awaitPublished()
	w.await(w.watchFeed())
	w.say("the broker loses its tail")
	w.withoutKafka(func() { replaceDir(w.path("kafka"), image) })
	if unread {
		w.start(w.west)
	}
}

// throttle puts the broker's consumers under a quota for a while.
func (w *world) throttle() {
	w.say("the broker throttles fetches")
	w.kafka.ThrottleFetches(500*time.Millisecond, time.Now().Add(15*time.Second))
}

// underQuota writes while the broker throttles. The link may be slow then, but has not failed.
func (w *world) underQuota() {
	w.throttle()
	for range 4 {
		w.write(linked)
		w.pause(time.Second)
		k, err := control(w.west).Link(w.ctx, linkName)
		must(err)
		for _, r := range k.In.Reports {
			if applier.State(r.State) == applier.SourceUnreachable {
				fail(promiseLink, "the broker only throttles, but partition %d is %s: %s", r.Partition, r.State, r.Why)
			}
		}
	}
}
