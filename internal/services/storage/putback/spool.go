package putback

import (
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"sync"
)

// spoolFiles is how many temporary files the rows of counters are spread over. One is in memory at a time.
const spoolFiles = 256

// spool groups rows by their counter.
type spool struct {
	mu       sync.Mutex // guards what follows during add
	files    [spoolFiles]*os.File
	encoders [spoolFiles]*gob.Encoder
}

func (s *spool) add(row counterRow) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := crc32.ChecksumIEEE([]byte(row.ID.HashKey)) % spoolFiles
	if s.files[i] == nil {
		if s.files[i], err = os.CreateTemp("", "pegasus-counters-"); err == nil {
			s.encoders[i] = gob.NewEncoder(s.files[i])
			err = os.Remove(s.files[i].Name()) // so that a killed command leaves nothing
		}
	}
	if err == nil {
		err = s.encoders[i].Encode(row)
	}
	if err != nil {
		return fmt.Errorf("keep the rows of counters in a temporary file: %w: set TMPDIR to a folder with free space", err)
	}
	return nil
}

// each visits the rows of every counter, in the order of add, until visit fails.
func (s *spool) each(visit func([]counterRow) error) error {
	for _, file := range s.files {
		if file == nil {
			continue
		}
		counters, err := readCounters(file)
		if err != nil {
			return fmt.Errorf("read the rows of counters from %s: %w", file.Name(), err)
		}
		for _, rows := range counters {
			if err := visit(rows); err != nil {
				return err
			}
		}
	}
	return nil
}

func readCounters(file *os.File) (map[counterID][]counterRow, error) {
	counters := map[counterID][]counterRow{}
	for decoder := gob.NewDecoder(io.NewSectionReader(file, 0, math.MaxInt64)); ; {
		var row counterRow
		if err := decoder.Decode(&row); errors.Is(err, io.EOF) {
			return counters, nil
		} else if err != nil {
			return nil, err
		}
		counters[row.ID] = append(counters[row.ID], row)
	}
}

func (s *spool) close() {
	for _, file := range s.files {
		if file != nil {
			_ = file.Close() // its contents are no longer needed
		}
	}
}
