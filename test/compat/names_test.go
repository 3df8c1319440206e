package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// moved lists JSON fields whose type is now in another package, which users cannot observe, and a
// route that is now declared with its method.
var moved = strings.NewReplacer(
	"json-field server ", "json-field saved ",
	"json-field ancestor ", "json-field apache ",
	"json-field clock ", "json-field admin ",
	"route /api/v1/clock", "route GET /api/v1/clock",
	"json-field meta ", "json-field admin ",
	"json-field pegasus behind_ns", "json-field handover behind_ns",
	"json-field pegasus back_behind_ns", "json-field handover back_behind_ns",
	"json-field pegasus lost", "json-field handover lost",
	"json-field pegasus writable_after_ns", "json-field handover writable_after_ns",
	"json-field pegasus complete_up_to", "json-field handover complete_up_to",
	"json-field pegasus consistent_point", "json-field handover consistent_point",
	"json-field pegasus fence_ns", "json-field handover fence_ns",
	"json-field pegasus others", "json-field handover others",
	"json-field pegasus to_come", "json-field handover to_come",
	"json-field linkplan tls", "json-field links tls",
	"json-field linkplan token", "json-field links token",
	"json-field linkplan secured", "json-field links secured",
	"json-field restore failed", "json-field restoretest failed",
	"json-field restore rehearse", "json-field restoretest rehearse",
)

// diagnosisFields are those of `link why` whose type has moved to package admin.
var diagnosisFields = []string{"behind_entries", "broker", "fix", "from", "lag_ms", "stage", "to"}

// missingNames returns the names of a recording that are gone.
func missingNames(t *testing.T, dir string, tree fs.FS, help helpFunc) []string {
	t.Helper()
	current, err := publicNames(tree, help)
	must(t, err)
	released := strings.Split(strings.TrimSpace(string(readFile(t, filepath.Join(dir, namesFile)))), "\n")
	for _, name := range released {
		if path, ok := strings.CutPrefix(name, "command pegasus "); ok && !slices.Contains(current, name) {
			current = append(current, unlistedNames(t, help, strings.Fields(path))...)
		}
	}
	return slices.DeleteFunc(released, func(name string) bool {
		if field, ok := strings.CutPrefix(name, "json-field pegasus "); ok && slices.Contains(diagnosisFields, field) {
			name = "json-field admin " + field
		}
		stored := strings.Replace(name, "json-field meta ", "json-field linkrole ", 1) // the state of a link
		return slices.Contains(current, name) || slices.Contains(current, moved.Replace(name)) || slices.Contains(current, stored)
	})
}

// unlistedNames is commandNames for a command that is hidden or has become an alias. One that is gone has its parent's help.
func unlistedNames(t *testing.T, help helpFunc, command []string) []string {
	text, _ := help(command)
	if !re(`Usage:\n  pegasus ` + strings.Join(command, " ") + ` |Aliases:\n.* ` + command[len(command)-1] + `[,\n]`).MatchString(text) {
		return nil
	}
	names, err := commandNames(help, command)
	must(t, err)
	return names
}

var helpTexts = map[string]string{}

// help asks the binary once for each command.
func help(command []string) (text string, err error) {
	key := strings.Join(command, " ")
	if text = helpTexts[key]; text == "" {
		var binary string
		if binary, err = rig.Build(); err == nil {
			text, err = helpOf(binary)(command)
		}
		helpTexts[key] = text
	}
	return text, err
}

func TestPublicNames(t *testing.T) {
	testenv.Slow(t)
	eachRelease(t, func(t *testing.T, dir string) {
		for _, name := range missingNames(t, dir, os.DirFS(root), help) {
			t.Errorf("%s is gone: released names may be deprecated, but must keep working", name)
		}
	})
}

// editedFS changes files as they are read.
type editedFS struct {
	fs.FS
	edit *strings.Replacer
}

func (e editedFS) ReadFile(name string) ([]byte, error) {
	text, err := fs.ReadFile(e.FS, name)
	return []byte(e.edit.Replace(string(text))), err
}

func TestPlantedRemovals(t *testing.T) {
	testenv.Slow(t)
	removals := map[string]string{ // text that is removed: the name that must be missed
		"link failback ":            "command pegasus link failback",
		"--max-writes":              "flag pegasus bulkload start --max-writes",
		", ls":                      "alias pegasus link status = ls",
		"`cluster.id`":              "config-key cluster.id number",
		"`default_ttl`":             "table-env default_ttl",
		"`pegasus_table_bytes`":     "metric pegasus_table_bytes",
		`yaml:"linger`:              "links-key linger",
		"ExitUnhealthy":             "exit-code Unhealthy 10",
		"PUT /api/v1/cluster/level": "route PUT /api/v1/cluster/level",
		`json:"deadline_unix"`:      "json-field admin deadline_unix",
		`"asof"`:                    "spark-option read asof",
	}
	var pairs []string
	for text := range removals {
		pairs = append(pairs, text, "")
	}
	edit := strings.NewReplacer(pairs...)
	missing := missingNames(t, firstRelease, editedFS{os.DirFS(root), edit}, func(command []string) (string, error) {
		text, err := help(command)
		return edit.Replace(text), err
	})
	for text, name := range removals {
		if !slices.Contains(missing, name) {
			t.Errorf("without %s, %q was not missed", text, name)
		}
	}
}
