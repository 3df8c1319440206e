package feedverify

import (
	"cmp"
	"errors"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// scratchBatchBytes of changes are committed together.
const scratchBatchBytes = 1 << 20

// scratch is an ordered map on disk, by encoded key. It is not safe for concurrent use.
type scratch struct {
	engine *engine.Engine
	batch  *engine.Batch
	err    error // of the first commit that failed
}

func openScratch(dir string) (*scratch, error) {
	e, err := engine.Open(dir, engine.Options{})
	if err != nil {
		return nil, err
	}
	return &scratch{engine: e, batch: e.NewBatch()}, nil
}

func (s *scratch) close() error {
	s.batch.Close()
	return s.engine.Close()
}

func (s *scratch) put(key []byte, v mutation.Value) {
	s.batch.Put(key, v)
	s.commitAbove(scratchBatchBytes)
}

func (s *scratch) delete(key []byte) {
	s.batch.Delete(key)
	s.commitAbove(scratchBatchBytes)
}

func (s *scratch) commitAbove(bytes int) {
	if s.batch.Len() > 0 && s.batch.Bytes() > bytes {
		s.batch.SetApplied(engine.Applied{Index: s.engine.Applied().Index + 1})
		s.err = cmp.Or(s.err, s.engine.Commit(s.batch))
		s.batch.Close()
		s.batch = s.engine.NewBatch()
	}
}

// each calls fn for all entries in order, until it fails. Its arguments are valid during the call.
func (s *scratch) each(fn func(key []byte, v *mutation.Value) error) error {
	s.commitAbove(0)
	if s.err != nil {
		return s.err
	}
	it, err := s.engine.NewIter(engine.IterOptions{})
	if err != nil {
		return err
	}
	for it.First(); it.Valid() && err == nil; it.Next() {
		var v mutation.Value
		if v, err = it.Value(); err == nil {
			err = fn(it.Key(), &v)
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}
