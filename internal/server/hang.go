package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/retry"
)

const (
	probeName  = "PROBE"
	probeEvery = 5 * time.Second
	// hangLimit is after how long a write that has not returned counts as failed.
	hangLimit = time.Minute
)

// WatchDisks writes to each data directory again and again until ctx ends, and fails when one of them hangs. The caller must then end the process, and not
// wait for Run or Close, which wait for the disk: a node that lives answers heartbeats, so that nobody takes over what it cannot write.
func (s *Server) WatchDisks(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, dir := range s.dataDirs() {
		g.Go(func() error { return watchDisk(ctx, dir, probeDisk) })
	}
	return g.Wait()
}

// watchDisk leaves a probe behind that is under way: nothing can end it.
func watchDisk(ctx context.Context, dir string, probe func(dir string)) error {
	busy := make(chan struct{}, 1) // holds a token while a probe is under way
	// Pauses are counted, and no clock is read: that the whole process has stood still says nothing of its disk.
	for waited := time.Duration(0); waited < hangLimit; {
		if retry.Sleep(ctx, probeEvery) != nil {
			return nil
		}
		select {
		case busy <- struct{}{}:
			waited = 0
			go func() { probe(dir); <-busy }()
		default:
			waited += probeEvery
		}
	}
	return fmt.Errorf("a write to %s has hung for %s: this node exits so that others take over; check the disk", dir, hangLimit)
}

// probeDisk writes and syncs a file. An error is an answer too: a disk that is full or broken is dealt with by the stores on it.
func probeDisk(dir string) {
	f, err := os.OpenFile(filepath.Join(dir, probeName), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	_ = os.Remove(f.Name()) // first, so that a crash leaves nothing
	_, _ = f.WriteString(probeName)
	_ = f.Sync()
}
