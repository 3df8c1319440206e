// Package layout tells the files of a backup folder from stray ones, by their names.
// docs/formats/backup.md describes each kind.
//
// Listings hide every name that is not in this package's table, so a new kind of file needs a row
// here. TestLosingOneFile of package archive then asks what may be lost with it.
package layout

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// Kind is a kind of file.
type Kind string

// Stray is the kind of a name that Pegasus does not write.
const Stray Kind = ""

// Subfolders that several packages list.
const (
	KeptCopies = "kept-copies"
	Log        = "archive"
	TableLists = "table-lists"
)

const (
	stamp    = `\d{8}T\d{6}\.\d{6}Z`
	backupID = stamp + `-[0-9a-f]{4}`
	load     = stamp + `-p\d+-e\d+-i\d+`
	object   = `[0-9a-f]{2}/[0-9a-f]{64}(\.g\d+)?`
	sweep    = `\d{8}T\d{6}Z-[0-9a-z]+`
)

type rule struct {
	kind   Kind
	folder string // "" for the top level
	below  *regexp.Regexp
}

func whole(pattern string) *regexp.Regexp { return regexp.MustCompile(`^` + pattern + `$`) }

var rules = []rule{
	{"root", "", whole(`root\.json`)},
	{"root copy", "", whole(`root-copy\.json`)},
	{"unclaimed", "", whole(`unclaimed\.json`)},
	{"unneeded", "unneeded", whole(`\d+_\d+`)},
	{"removed objects", "removed", whole(sweep + `\.json`)},
	{"removed log", "removed", whole(`log-\d+-\d+`)},
	{"object", "objects", whole(object)},
	{"trash", "objects", whole(object + `\.trash-[0-9a-z]+`)},
	{"manifest", "backups", whole(backupID + `\.json`)},
	{"manifest copy", "manifest-copies", whole(backupID + `\.json`)},
	{"segment", Log, whole(`\d+/\d{8}/` + stamp + `_` + stamp + `-n\d+-[0-9a-f]{16}\.log`)},
	{"shared file", Log, whole(`shared/\d{8}-n\d+/` + stamp + `_` + stamp + `-n\d+-[0-9a-f]{16}\.log`)},
	{"load", "kept", whole(`archive/\d+/` + load + `\.json`)},
	{"load copy", KeptCopies, whole(`archive/\d+/` + load + `\.json`)},
	{"pin", "pins", whole(`[0-9A-Za-z][0-9A-Za-z._-]{0,99}\.json`)},
	{"mirror note", "mirrors", whole(`[0-9a-f]{64}`)},
	{"marks", "marks", whole(sweep + `/objects\.json`)},
	{"waits", "marks", whole(sweep + `/waits\.json`)},
	{"swept", "marks", whole(sweep + `/swept\.json`)},
	{"damage note", "damaged", whole(object)},
	{"finding", "checks", whole(`damaged/[\w./-]+@[0-9A-Za-z-]+`)},
	{"verification", "checks", whole(`verified/` + backupID + `_\d+_-?\d+_-?\d+`)},
	{"holder", "names", whole(`[0-9a-f]{32}/\d+_\d+(_` + backupID + `)?`)},
	{"other writer", "writers", whole(`\d+/\d+_[\w.-]+_(since|until|silent|answers|unanswered)`)},
	{"log release", "log-released", whole(backupID)},
	{"table list", TableLists, whole(`\d{8}/[0-9a-f]{32}\.json`)},
}

// KindOf returns the kind of a name in a backup folder.
func KindOf(name string) Kind {
	folder, below, nested := strings.Cut(name, "/")
	if !nested {
		folder, below = "", name
	}
	for _, r := range rules {
		if r.folder == folder && r.below.MatchString(below) {
			return r.kind
		}
	}
	return Stray
}

// Kinds returns all kinds but Stray.
func Kinds() (all []Kind) {
	for _, r := range rules {
		all = append(all, r.kind)
	}
	return all
}

// Folders returns the subfolders that Pegasus writes to.
func Folders() (all []string) {
	for _, r := range rules {
		if r.folder != "" && !slices.Contains(all, r.folder) {
			all = append(all, r.folder)
		}
	}
	return all
}

var backupIDInName = regexp.MustCompile(backupID)

// Original returns the manifest that a stray file is named after, or "".
func Original(stray string) string {
	if id := backupIDInName.FindString(path.Base(stray)); id != "" {
		return "backups/" + id + ".json"
	}
	return ""
}
