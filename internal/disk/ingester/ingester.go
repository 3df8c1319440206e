// Package ingester adds sorted rows to an engine, one table file at a time.
package ingester

import (
	"errors"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// Writer takes rows in ascending order. All exported fields are required. The caller ends with
// Finish or Discard.
type Writer struct {
	FS         engine.FS
	Into       *engine.Engine
	Path       string // of each file, until it is ingested
	TableBytes uint64 // the size at which a file is ingested

	file *engine.TableWriter // nil between files
}

// Add appends a row, and ingests the file if that fills it.
func (w *Writer) Add(key []byte, v mutation.Value) (err error) {
	if w.file == nil {
		if w.file, err = engine.NewTableWriter(w.FS, w.Path); err != nil {
			return err
		}
	}
	if err := w.file.Add(key, v); err != nil || w.file.EstimatedBytes() < w.TableBytes {
		return err
	}
	return w.Finish()
}

// Finish ingests the rows that are left.
func (w *Writer) Finish() error { return w.end(true) }

// Discard drops the rows that are not ingested yet.
func (w *Writer) Discard() error { return w.end(false) }

func (w *Writer) end(keep bool) error {
	if w.file == nil {
		return nil
	}
	err := w.file.Close()
	w.file = nil
	if err == nil && keep {
		err = w.Into.Ingest([]string{w.Path})
	}
	return errors.Join(err, w.FS.Remove(w.Path)) // the engine has a link to the file, so the next one must not overwrite it
}
