// Package saved keeps the rows that a resync or repair removes or rolls back, as JSON Lines files
// in a node's data directory. The format is described in docs/formats/saved-rows.md.
package saved

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/dirsync"
)

// Row is one line of a file.
type Row struct {
	HashKey []byte    `json:"hash_key"`
	SortKey []byte    `json:"sort_key"`
	Value   []byte    `json:"value,omitempty"`
	Deleted bool      `json:"deleted,omitempty"` // what was rolled back is a delete
	Written time.Time `json:"written"`
	Expires time.Time `json:"expires,omitzero"`
	Removed time.Time `json:"removed,omitzero"`
	// Encoding is "base64", or absent up to release 0.2.0. It tells a bulk load that the line is not
	// one of backup cat, which has the same fields as text.
	Encoding string `json:"encoding,omitempty"`
	// Replaces has, by cluster, the newest of its timestamps that an unapplied write may replace.
	Replaces map[uint8]hlc.Timestamp `json:"replaces,omitempty"`
}

// Append adds rows to a file, creating it and its folder if needed, and returns once they are
// durable. After an error the file has no partial line. Calls for one file must not overlap.
func Append(path string, rows []export.Row, removed time.Time) error {
	return appendLike(path, rows, &Row{Removed: removed})
}

// appendLike gives each line the Removed and Replaces of shared.
func appendLike(path string, rows []export.Row, shared *Row) error {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if err := write(f, rows, shared); err != nil {
		return errors.Join(err, f.Truncate(size), f.Close())
	}
	return errors.Join(f.Sync(), f.Close(), dirsync.OS(dir), dirsync.OS(filepath.Dir(dir)))
}

func write(w io.Writer, rows []export.Row, shared *Row) error {
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	for i := range rows {
		r := &rows[i]
		hashKey, sortKey, err := keys.Split(r.Key)
		if err != nil {
			return fmt.Errorf("key %x: %w", r.Key, err)
		}
		line := Row{
			HashKey: hashKey, SortKey: sortKey, Value: r.Data, Deleted: r.Timetag.Deleted(),
			Written: r.Timetag.Timestamp().Time(), Removed: shared.Removed.UTC(), Encoding: "base64", Replaces: shared.Replaces,
		}
		if r.ExpireTS != 0 {
			line.Expires = time.Unix(int64(r.ExpireTS)+keys.EpochUnixSeconds, 0).UTC()
		}
		if err := lines.Encode(line); err != nil {
			return err
		}
	}
	return out.Flush()
}

// Read yields the rows of a file, and ends after an error. It ignores an unterminated last line:
// that append did not finish, so its rows were not removed.
func Read(r io.Reader) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		in := bufio.NewReader(r)
		for n := 1; ; n++ {
			var row Row
			line, err := in.ReadBytes('\n')
			if errors.Is(err, io.EOF) {
				return
			}
			if err == nil {
				err = json.Unmarshal(line, &row)
			}
			if err != nil {
				yield(Row{}, fmt.Errorf("line %d: %w", n, err))
				return
			}
			if !yield(row, nil) {
				return
			}
		}
	}
}
