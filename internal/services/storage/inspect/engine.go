package inspect

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// Replica is the applied state of one replica.
type Replica struct {
	Replica    string                `json:"replica"`
	Applied    uint64                `json:"applied_index"`
	Term       uint64                `json:"applied_term"`
	HLC        string                `json:"hlc"`
	MaxTimetag string                `json:"max_timetag"`
	Files      int64                 `json:"files"`
	Bytes      uint64                `json:"bytes"`
	Own        map[string]quote.Text `json:"own_records"`
	Damage     string                `json:"damage,omitempty"`
}

// Row is a row as it is on disk: tombstones and expired ones included.
type Row struct {
	Key      Key        `json:"key"`
	ExpireTS uint32     `json:"expire_ts,omitempty"` // seconds since 2016
	Timetag  string     `json:"timetag"`
	Deleted  bool       `json:"deleted,omitempty"`
	Value    quote.Text `json:"value"`
}

// Replicas lists the replicas of the directory.
func (d *DataDir) Replicas() ([]Replica, error) {
	dirs, err := d.replicaDirs()
	if err != nil {
		return nil, err
	}
	var ids []keys.ReplicaID
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a disk that is not there has no replicas to show
			return nil, err
		}
		for _, entry := range entries {
			if id, ok := replicaOfDir(entry.Name()); ok && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	slices.SortFunc(ids, compare)
	replicas := []Replica{}
	for _, id := range ids {
		replicas = append(replicas, d.replica(id))
	}
	return replicas, nil
}

// replicaDirs are the directories that hold replicas: the one in the data directory, and those on other disks that a file there lists.
func (d *DataDir) replicaDirs() ([]string, error) {
	dirs := []string{filepath.Join(d.path, replicasName)}
	text, err := os.ReadFile(filepath.Join(d.path, dataDirsName))
	if errors.Is(err, fs.ErrNotExist) {
		return dirs, nil
	}
	var others struct {
		Dirs map[string]string `json:"dirs"`
	}
	if err == nil {
		err = json.Unmarshal(text, &others)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", dataDirsName, err)
	}
	return append(dirs, slices.Sorted(maps.Keys(others.Dirs))...), nil
}

// dirOf is where a replica is.
func (d *DataDir) dirOf(id keys.ReplicaID) (string, error) {
	dirs, err := d.replicaDirs()
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("%s.%d", id.Partition, id.Member)
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return filepath.Join(dir, name), err
		}
	}
	return "", fmt.Errorf("there is no replica %s in this node's data directories", id)
}

// replicaOfDir reads the name of a replica's directory: TABLE.INDEX.MEMBER.
func replicaOfDir(name string) (keys.ReplicaID, bool) {
	at := strings.LastIndexByte(name, '.')
	if at < 0 {
		return keys.ReplicaID{}, false
	}
	id, err := ParseReplica(name[:at] + "/" + name[at+1:])
	return id, err == nil
}

// replica describes one replica; what keeps it from being read is its damage.
func (d *DataDir) replica(id keys.ReplicaID) Replica {
	r := Replica{Replica: id.String(), Own: map[string]quote.Text{}}
	err := d.withEngine(id, func(e *engine.Engine) error {
		applied, metrics := e.Applied(), e.Metrics()
		r.Applied, r.Term = applied.Index, applied.Term
		if applied.HLC != 0 {
			r.HLC = applied.HLC.String()
		}
		if applied.MaxTimetag != 0 {
			r.MaxTimetag = applied.MaxTimetag.String()
		}
		r.Files, r.Bytes = metrics.TableFiles, metrics.TableBytes
		return e.OwnRange("", func(name string, value []byte) error {
			r.Own[name] = slices.Clone(value)
			return nil
		})
	})
	if err != nil {
		r.Damage = err.Error()
	}
	return r
}

func (d *DataDir) engineDir(id keys.ReplicaID) (string, error) {
	dir, err := d.dirOf(id)
	if err != nil {
		return "", err
	}
	name, err := os.ReadFile(filepath.Join(dir, currentName))
	if err != nil {
		return "", fmt.Errorf("replica %s: %w", id, err)
	}
	return filepath.Join(dir, strings.TrimSpace(string(name))), nil
}

// withEngine opens the engine of a replica for reading.
func (d *DataDir) withEngine(id keys.ReplicaID, fn func(*engine.Engine) error) (err error) {
	dir, err := d.engineDir(id)
	if err != nil {
		return err
	}
	e, err := engine.Open(dir, engine.Options{ReadOnly: true})
	if err != nil {
		return fmt.Errorf("replica %s: %w", id, err)
	}
	defer func() { err = errors.Join(err, e.Close()) }()
	return fn(e)
}

// Rows calls fn for the rows of a replica, in order of their keys, from the one at or after from (nil = the first).
// It reads on past damaged blocks, and names their keys in its error.
func (d *DataDir) Rows(id keys.ReplicaID, from []byte, fn func(Row) error) error {
	dir, err := d.engineDir(id)
	if err != nil {
		return err
	}
	var owner keys.Owner
	_ = d.withEngine(id, func(e *engine.Engine) error { owner, _ = e.Owner(); return nil }) // else the other half of a split shows too
	var holes salvage.Ranges
	for rest := (salvage.Range{From: from, To: salvage.AllRows.To}); !rest.Empty(); {
		page, err := damage.ReadPage(engine.OSFS, dir, rest)
		for _, row := range page.Rows {
			if err == nil && !row.Deleted && (!owner.Foreign || owner.Keeps(row.Key)) {
				err = visitRow(row, fn)
			}
		}
		if err != nil {
			return err
		}
		holes, rest.From = append(holes, page.Holes...), page.To
	}
	for _, hole := range salvage.Union(holes...).Bounded() {
		err = errors.Join(err, fmt.Errorf("replica %s: %w: rows %s may be missing or outdated", id, engine.ErrCorrupt, hole))
	}
	return err
}

func visitRow(row salvage.Row, fn func(Row) error) error {
	v, err := mutation.ParseValue(row.Value)
	if err != nil {
		return fmt.Errorf("row %x: %w", row.Key, err)
	}
	return fn(Row{Key: keyOf(row.Key), ExpireTS: v.ExpireTS, Timetag: v.Timetag.String(), Deleted: v.Timetag.Deleted(), Value: v.Data})
}
