package archive

import (
	"crypto/rand"
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/internal/layout"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// Folder is where archives are in a folder of backups.
const Folder = layout.Log

const (
	dayLayout  = "20060102"
	timeLayout = "20060102T150405.000000Z"
)

// named is what the name of a segment tells. Sorted by name, segments are sorted by the newest entry that they hold.
type named struct {
	name     string // in the folder of backups
	from, to hlc.Timestamp
	merged   bool
	bytes    int64
	modified time.Time // if it was listed
}

var namePattern = regexp.MustCompile(`^(\d{8}T\d{6}\.\d{6}Z)_(\d{8}T\d{6}\.\d{6}Z)-n(\d+)-[0-9a-f]{16}\.log$`)

func tableFolder(table int32) string { return path.Join(Folder, strconv.Itoa(int(table))) }

func dayFolder(table int32, day time.Time) string {
	return path.Join(tableFolder(table), day.UTC().Format(dayLayout))
}

// segmentName is a new name for a segment.
func segmentName(table int32, node uint32, from, to hlc.Timestamp) string {
	var random [8]byte
	_, _ = rand.Read(random[:])
	return path.Join(dayFolder(table, to.Time()), fmt.Sprintf("%s_%s-n%d-%x.log", to.Time().Format(timeLayout), from.Time().Format(timeLayout), node, random))
}

func parseName(name string, bytes int64) (named, error) {
	m := namePattern.FindStringSubmatch(path.Base(name))
	if m == nil || strings.Count(name, "/") != 3 {
		return named{}, fmt.Errorf("%s is not a segment of a log archive", name)
	}
	to, errTo := time.Parse(timeLayout, m[1])
	from, errFrom := time.Parse(timeLayout, m[2])
	if errTo != nil || errFrom != nil || to.Before(from) {
		return named{}, fmt.Errorf("%s is not a segment of a log archive", name)
	}
	return named{name: name, from: hlc.Of(from), to: hlc.Of(to), merged: m[3] == "0", bytes: bytes}, nil
}

// SpanOf returns the times in a segment's name, and whether a merge wrote it. They are zero for another file.
func SpanOf(name string) (from, to hlc.Timestamp, merged bool) {
	n, _ := parseName(name, 0)
	return n.from, n.to, n.merged
}
