package replica

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// verifiedName is the file that says when all of a replica's files were last found intact, in unix
// milliseconds. It is not synced: without it they are read again.
const verifiedName = "VERIFIED"

// Verify reads all files of the replica, and calls wait before each read. Damage quarantines the replica.
func (g *Group) Verify(wait func(bytes int) error) error {
	if g.closed.Load() {
		return ErrClosed
	}
	filled := g.applied.Load() > 0
	if err := g.scrub(wait); err != nil {
		return err
	}
	if filled { // else its rows are yet to come
		g.noteVerified()
	}
	return nil
}

// verifyAfter verifies the replica after a checkpoint of it has failed to open. Its own reads may be served from
// a cache, so nothing else would end the retries. Unlike Suspect it blocks, so no retry begins meanwhile.
func (g *Group) verifyAfter(failure error) {
	if failure != nil && !exhausted(failure) && !g.VerifiedWithin(verifyAgainAfter) {
		_ = g.Verify(g.whileOpen(context.Background())) // it quarantines the replica itself
	}
}

// verifyAgainAfter is the pause between two such verifications, if the cause is another.
const verifyAgainAfter = 30 * time.Second

func (g *Group) noteVerified() {
	f, err := g.host.disk.fs.Create(filepath.Join(g.dir, verifiedName))
	if err == nil {
		_, err = f.Write([]byte(strconv.FormatInt(g.host.opts.Wall().UnixMilli(), 10) + "\n"))
		err = errors.Join(err, f.Close())
	}
	if g.verifiedMillis.Store(g.host.opts.Wall().UnixMilli()); err != nil {
		g.logger.Debug("cannot record a verification", "error", err)
	}
}

// VerifiedWithin reports whether the replica's files were found intact at most so long ago, by this node's clock.
func (g *Group) VerifiedWithin(age time.Duration) bool {
	millis := g.verifiedMillis.Load()
	if millis == 0 {
		text, _ := g.host.disk.readSmall(filepath.Join(g.dir, verifiedName))
		millis, _ = strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	}
	ago := g.host.opts.Wall().Sub(time.UnixMilli(millis))
	return ago >= 0 && ago <= age && !g.closed.Load()
}
