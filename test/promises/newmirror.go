package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// newMirror gives the folder a recovery window, and a history of losses that the operator repairs or accepts.
// A mirror that starts then must become healthy without any command.
func (w *world) newMirror() {
	w.run(w.east, nil, "backup", "schedule", "set", "window", "--cron", "0 0 29 2 *", "--cluster", "--archive", "--keep-for", "1h",
		"--to", w.folder(), "--wait")
	archives := func() (all []*watch) {
		for _, name := range tableNames {
			all = append(all, w.watchArchive(name))
		}
		return append(all, w.watchMirror(w.anyTable())) // a later loss must not change what this restores
	}
	for range 3 {
		w.writeBoth()
		[]func(){w.backUp, w.drop, w.collect, w.releaseLog, w.loseSegment, func() { w.damageIn(w.path("backups")) }}[w.rng.IntN(6)]()
		w.writeBoth()
		w.await(archives()...)
	}
	w.run(w.east, nil, "backup", "create", "--cluster", "--to", w.folder(), "--wait") // so that every gap is an earlier one
	w.say("verification: %v", w.try(w.east, nil, "backup", "verify", w.folder(), w.keyFlag()))
	w.await(archives()...)

	url := "file://" + w.path(w.unique("mirror"))
	w.run(w.east, nil, "backup", "mirror", "start", w.folder(), url, "--every", "1s", "--keep-for", "2h")
	w.await(&watch{promise: promiseMirror, name: "the new mirror", look: func(p *admin.Protection) verdict {
		for _, name := range tableNames {
			if r := p.RecoverableOf(w.live[name].table, url); r == nil || r.Mirror == nil || r.Mirror.Problem != "" {
				return verdict{red: fmt.Sprintf("%s: %+v", name, r)} // without advice
			}
		}
		return verdict{}
	}})
	w.run(w.east, nil, "backup", "mirror", "stop", url)
	w.run(w.east, nil, "backup", "schedule", "rm", "window")
}

// releaseLog makes a backup that keeps no log, and deletes some of that log as gc would an hour later.
func (w *world) releaseLog() {
	w.backUp()
	manifests, err := filepath.Glob(w.path("backups/backups/*.json"))
	must(err)
	id := strings.TrimSuffix(filepath.Base(manifests[len(manifests)-1]), ".json")
	w.removeBackup(id, "--log-only")
	w.loseSegment()
}

// loseSegment deletes a recent segment of a live table.
func (w *world) loseSegment() {
	w.writeBoth()
	w.pause(5 * time.Second)
	segments, err := filepath.Glob(w.path(fmt.Sprintf("backups/archive/%d/*/*.log", w.live[w.anyTable()].table)))
	must(err)
	if len(segments) > 1 {
		w.say("%s is deleted", segments[len(segments)-2])
		must(os.Remove(segments[len(segments)-2]))
	}
}
