package archive

import (
	"cmp"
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

const sharedFolder = Folder + "/shared"

const (
	dayLayout  = "20060102"
	timeLayout = "20060102T150405.000000Z"
)

// named is what the name of a segment tells. Sorted by name, segments are sorted by the newest entry that they hold.
type named struct {
	name     string // in the folder of backups
	from, to hlc.Timestamp
	node     uint32 // whose log it holds; 0 for a merged segment
	merged   bool   // or, if it is shared, the record of a separation
	bytes    int64
	modified time.Time // if it was listed

	shared    bool
	table     int32      // for a shared file, the one that is meant; 0 = none is
	directory *directory // of a shared file; nil = it is read when needed
}

// hasTables reports whether n is a shared file with log.
func (n named) hasTables() bool { return n.shared && !n.merged }

// of returns a shared file as a segment of one table.
func (n named) of(table int32, d *directory) named {
	n.table, n.directory = table, d
	return n
}

// ownBytes is the size of a segment, or of its table's part of a shared file.
func (n named) ownBytes() int64 {
	if n.directory == nil {
		return n.bytes
	}
	m := n.directory.member(n.table)
	return m.RunBytes + m.IndexBytes
}

var namePattern = regexp.MustCompile(`^(\d{8}T\d{6}\.\d{6}Z)_(\d{8}T\d{6}\.\d{6}Z)-n(\d+)-[0-9a-f]{16}\.log$`)

func tableFolder(table int32) string { return path.Join(Folder, strconv.Itoa(int(table))) }

func dayFolder(table int32, day time.Time) string {
	return path.Join(tableFolder(table), day.UTC().Format(dayLayout))
}

// segmentName is a new name for a segment.
func segmentName(table int32, node uint32, from, to hlc.Timestamp) string {
	return path.Join(dayFolder(table, to.Time()), baseName(node, from, to))
}

// sharedName is a new name in the folder of a node's shared files. writer is that node, or 0 for a record.
func sharedName(node, writer uint32, from, to hlc.Timestamp) string {
	return path.Join(sharedFolder, fmt.Sprint(to.Time().UTC().Format(dayLayout), "-n", node), baseName(writer, from, to))
}

func baseName(node uint32, from, to hlc.Timestamp) string {
	var random [8]byte
	_, _ = rand.Read(random[:])
	return fmt.Sprintf("%s_%s-n%d-%x.log", to.Time().Format(timeLayout), from.Time().Format(timeLayout), node, random)
}

func parseName(name string, bytes int64) (named, error) {
	m, folders := namePattern.FindStringSubmatch(path.Base(name)), strings.Split(path.Dir(name), "/")
	if m == nil || len(folders) != 3 {
		return named{}, fmt.Errorf("%s is not a segment of a log archive", name)
	}
	n := named{name: name, merged: m[3] == "0", bytes: bytes, shared: strings.HasPrefix(name, sharedFolder+"/")}
	table, node := folders[1], m[3]
	if n.shared {
		table = "0"
		_, node, _ = strings.Cut(folders[2], "-n")
	}
	to, errTo := time.Parse(timeLayout, m[1])
	from, errFrom := time.Parse(timeLayout, m[2])
	tableID, errTable := strconv.ParseInt(table, 10, 32)
	nodeID, errNode := strconv.ParseUint(node, 10, 32)
	if cmp.Or(errTo, errFrom, errTable, errNode) != nil || to.Before(from) {
		return named{}, fmt.Errorf("%s is not a segment of a log archive", name)
	}
	n.from = hlc.Of(from)
	n.to = hlc.Of(to)
	n.table = int32(tableID)
	n.node = uint32(nodeID)
	return n, nil
}

// SpanOf returns the times in a segment's name, and whether a merge wrote it. They are zero for another file.
func SpanOf(name string) (from, to hlc.Timestamp, merged bool) {
	n, _ := parseName(name, 0)
	return n.from, n.to, n.merged
}
