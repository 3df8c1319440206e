// Package fromredis reads the strings and hashes of a live Redis or Valkey as the rows that the Redis
// gateway serves. It reads one database of a single server, or all masters of a Redis Cluster.
//
// (fromredis.I1) Every key that exists throughout the scan becomes rows, or is reported as a bad row.
// If a server may have skipped keys, Next fails instead of returning io.EOF.
//
// (fromredis.I2) A row never expires earlier than its key or field would have, by the server's clock.
//
// (fromredis.I3) Memory does not grow with the number of keys or fields.
//
// A scan is no snapshot. Report says whether the servers accepted writes meanwhile.
package fromredis

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/rowfile"
)

// parallelServers is how many masters are read at once. The others wait.
const parallelServers = 8

// Options say what is read, and how fast.
type Options struct {
	// Addresses name one server, or any nodes of one cluster. A master that is named is reached at
	// that address instead of the one that it announces.
	Addresses []Address
	TLS       *tls.Config // for rediss:// addresses; may be nil
	// BytesPerSecond limits the load on each server; 0 is no limit. Each key counts as KeyCostBytes more.
	BytesPerSecond int64
	// WriteRequestBytes is the limit of the destination, above which a finding is reported.
	WriteRequestBytes int64
	Bad               func(rowfile.BadRow) error // told of each bad row; an error ends the scan
	Read              func(keys int64)           // told by Next of progress towards Source.Keys
}

// Source is a build.Source. It must be closed.
type Source struct {
	opts    Options
	servers []*server
	tally   tally

	cancel  context.CancelFunc
	batches chan []piece // closed once all scans have ended
	err     error        // why they ended; set before batches is closed
	pieces  []piece      // the rest of the current batch
	rows    []build.Row  // the rest of the current piece
}

// Open finds and checks the servers, and begins the scan, which ends with ctx.
func Open(ctx context.Context, opts Options) (*Source, error) {
	servers, err := discover(ctx, opts)
	if err != nil {
		return nil, err
	}
	s := &Source{opts: opts, servers: servers, tally: newTally(opts.WriteRequestBytes), batches: make(chan []piece)}
	ctx, s.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.batches)
		s.err = s.run(ctx)
	}()
	return s, nil
}

// Keys returns how many keys the servers had at Open, or 0 if that is unknown.
func (s *Source) Keys() (total int64) {
	for _, server := range s.servers {
		total += server.before.keys(server.DB)
	}
	return total
}

// run scans the servers, and then checks them. No check begins before all scans have ended, because
// a slot could otherwise move unnoticed between a master that is done and one that is not.
func (s *Source) run(ctx context.Context) error {
	scans, scanning := errgroup.WithContext(ctx)
	scans.SetLimit(parallelServers)
	for _, server := range s.servers {
		scans.Go(func() error { return scan(scanning, server, s.opts.BytesPerSecond, s.batches) })
	}
	if err := scans.Wait(); err != nil {
		return err
	}
	for _, server := range s.servers {
		if err := server.checkAfterScan(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Next returns the next row, or io.EOF after a complete scan.
func (s *Source) Next() (build.Row, error) {
	for len(s.rows) == 0 {
		if err := s.nextPiece(); err != nil {
			return build.Row{}, err
		}
	}
	row := s.rows[0]
	s.rows = s.rows[1:]
	return row, nil
}

func (s *Source) nextPiece() error {
	for len(s.pieces) == 0 {
		batch, open := <-s.batches
		if !open && s.err != nil {
			return s.err
		} else if !open {
			return io.EOF
		}
		s.pieces = batch
	}
	p := s.pieces[0]
	s.pieces = s.pieces[1:]
	s.rows = p.rows
	s.tally.add(p)
	if p.more {
		s.opts.Read(0) // a bar still appears
	} else {
		s.opts.Read(1)
	}
	for _, bad := range p.bad {
		row := rowfile.BadRow{File: p.key.server.String(), Line: p.key.number, Text: quoted(p.key.name),
			Reason: fmt.Sprintf("key %s%s: %s", quoted(p.key.name), bad.detail, bad.problem.text)}
		if err := s.opts.Bad(row); err != nil {
			return err
		}
	}
	return nil
}

// Where names the server of a row.
func (s *Source) Where(origin uint64) string { return s.servers[origin].String() }

// Close stops the scan, and waits for it.
func (s *Source) Close() {
	s.cancel()
	for range s.batches {
	}
}

// key is what is known of a key.
type key struct {
	server  *server
	number  int64 // in the server's scan, from 1
	name    string
	kind    string    // the reply to TYPE
	bytes   int64     // of a string's value, or else of memory; -1 if that is unknown
	fields  int64     // the reply to HLEN; -1 if that is unknown
	expires time.Time // zero for never
}

// piece is a key, or one page of a large hash.
type piece struct {
	key   key
	rows  []build.Row
	bad   []badPart
	more  bool     // further pieces of the key follow
	hash  hashSize // up to and including this piece
	mixed bool     // the hash changed between its pages
}

// badPart is a key or a field that is left out.
type badPart struct {
	problem *problem
	detail  string // follows the key in a message
}

// quoted shows the beginning of a key or field.
func quoted(name string) string {
	const most = 200
	if len(name) > most {
		return fmt.Sprintf("%q...", name[:most])
	}
	return fmt.Sprintf("%q", name)
}
