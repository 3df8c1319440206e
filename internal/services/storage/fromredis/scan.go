package fromredis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/pacer"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

const (
	// KeyCostBytes is what the commands for one key count against Options.BytesPerSecond.
	KeyCostBytes = 1 << 10
	// rowCostBytes is what a row counts beside its data, against that rate and against batchBytes.
	rowCostBytes = 64

	pageCount   = 1000    // keys or fields that are requested at once
	batchBytes  = 4 << 20 // of values that are requested at once, unless one is larger
	recentBytes = 4 << 20 // of keys in each half of recentKeys

	maxRowBytes = set.MaxRowBytes - 2       // the rest encodes the length of the hash key
	maxTTL      = 40 * 365 * 24 * time.Hour // as in the gateway
)

// The replies to TYPE that matter here.
const (
	kindString = "string"
	kindHash   = "hash"
	kindNone   = "none"
)

// ttlOfMissing is the reply to PTTL and HPTTL for a key or field that does not exist.
const ttlOfMissing = -2

// scanner reads one server.
type scanner struct {
	server      *server
	conn        *redis.Conn
	pacer       *pacer.Pacer
	batches     chan<- []piece
	recent      recentKeys
	count       int64 // of keys so far
	fieldExpiry bool  // the server has HPTTL
}

func scan(ctx context.Context, server *server, bytesPerSecond int64, batches chan<- []piece) error {
	s := &scanner{server: server, batches: batches}
	s.pacer = pacer.New(0, func(ctx context.Context, bytes int, took time.Duration) error {
		if bytesPerSecond == 0 {
			return nil
		}
		return retry.Sleep(ctx, time.Duration(float64(bytes)/float64(bytesPerSecond)*float64(time.Second))-took)
	})
	return server.connect(ctx, func(conn *redis.Conn) error {
		s.conn = conn
		return s.run(ctx)
	})
}

func (s *scanner) run(ctx context.Context) error {
	// Without arguments the command always fails, but the error tells whether it exists.
	err := s.conn.Do(ctx, "hpttl").Err()
	if err != nil && !isReply(err) {
		return err
	}
	s.fieldExpiry = !redis.HasErrorPrefix(err, "unknown command")
	for cursor := uint64(0); ; {
		names, next, err := s.conn.Scan(ctx, cursor, "", pageCount).Result()
		if err != nil {
			return err
		}
		found, err := s.describe(ctx, slices.DeleteFunc(names, s.recent.repeats))
		if err != nil {
			return err
		}
		if err := s.readKeys(ctx, found); err != nil || next == 0 {
			return err
		}
		cursor = next
	}
}

// recentKeys recognizes the keys that SCAN repeats, whose two versions could otherwise be mixed. SCAN
// repeats keys only when the server's table shrinks, and then only from the bucket at the cursor. Those
// are among the last keys that it has returned, so a bounded set is enough (I3).
type recentKeys struct {
	newer, older map[string]bool
	bytes        int // in newer
}

func (r *recentKeys) repeats(name string) bool {
	if r.newer[name] || r.older[name] {
		return true
	}
	if r.newer == nil || r.bytes > recentBytes {
		*r = recentKeys{newer: map[string]bool{}, older: r.newer}
	}
	r.newer[name] = true
	r.bytes += len(name) + rowCostBytes
	return false
}

// exec sends a pipeline. The replies that are errors are left to the caller, in their commands.
func exec(ctx context.Context, pipe redis.Pipeliner) error {
	if _, err := pipe.Exec(ctx); err != nil && !isReply(err) {
		return err
	}
	return nil
}

// describe finds the types and sizes of keys, so that their values can be read in bounded batches.
func (s *scanner) describe(ctx context.Context, names []string) ([]key, error) {
	pipe := s.conn.Pipeline()
	kinds := make([]*redis.StatusCmd, len(names))
	for i, name := range names {
		kinds[i] = pipe.Type(ctx, name)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, err
	}
	sizes := make([]struct{ bytes, fields *redis.IntCmd }, len(names))
	for i, name := range names {
		switch kinds[i].Val() {
		case kindString:
			sizes[i].bytes = pipe.StrLen(ctx, name)
		case kindHash:
			sizes[i].bytes = pipe.MemoryUsage(ctx, name, pageCount) // exact for a hash that is read at once
			sizes[i].fields = pipe.HLen(ctx, name)
		default:
			sizes[i].bytes = pipe.MemoryUsage(ctx, name)
		}
	}
	if err := exec(ctx, pipe); err != nil {
		return nil, err
	}
	found := make([]key, len(names))
	for i, name := range names {
		s.count++
		found[i] = key{server: s.server, number: s.count, name: name, kind: kinds[i].Val(),
			bytes: sizeOf(sizes[i].bytes), fields: sizeOf(sizes[i].fields)}
		if err := sizes[i].bytes.Err(); found[i].kind == kindString && err != nil && !isWrongType(err) {
			return nil, err
		}
	}
	return found, nil
}

// sizeOf returns -1 for a size that is unknown.
func sizeOf(cmd *redis.IntCmd) int64 {
	if cmd == nil || cmd.Err() != nil {
		return -1
	}
	return cmd.Val()
}

func isWrongType(err error) bool { return redis.HasErrorPrefix(err, "WRONGTYPE") }

// problem returns why a key cannot be loaded, or nil.
func (k key) problem() *problem {
	switch {
	case k.kind == kindNone:
		return nil
	case k.kind != kindString && k.kind != kindHash:
		return &problem{"type_" + k.kind, "the gateway does not serve the type " + k.kind}
	case k.name == "" || len(k.name) > keys.MaxHashKeyBytes:
		return badKeyLength
	case k.kind == kindString && int64(len(k.name))+k.bytes > maxRowBytes:
		return badRowSize
	}
	return nil
}

// readKeys sends a piece for each key, and several for a hash that may be large.
func (s *scanner) readKeys(ctx context.Context, found []key) error {
	var unread []piece
	var batch []key
	var bytes int64
	for _, k := range found {
		size := k.bytes + rowCostBytes*max(k.fields, 1)
		var err error
		switch problem := k.problem(); {
		case problem != nil:
			unread = append(unread, piece{key: k, bad: []badPart{{problem: problem}}})
		case k.kind == kindNone:
			unread = append(unread, piece{key: k})
		case k.kind == kindHash && (k.bytes < 0 || k.fields < 0 || k.fields > pageCount || size > batchBytes):
			err = s.readPages(ctx, k)
		case bytes+size > batchBytes:
			err = s.readBatch(ctx, batch)
			batch = []key{k}
			bytes = size
		default:
			batch = append(batch, k)
			bytes += size
		}
		if err != nil {
			return err
		}
	}
	if err := s.readBatch(ctx, batch); err != nil {
		return err
	}
	return s.send(ctx, unread)
}

// readBatch reads strings and small hashes, each with one command.
func (s *scanner) readBatch(ctx context.Context, batch []key) error {
	if len(batch) == 0 {
		return nil
	}
	pipe := s.conn.Pipeline()
	replies := make([]reply, len(batch))
	for i, k := range batch {
		if k.kind == kindString {
			replies[i].value = pipe.Get(ctx, k.name)
		} else {
			replies[i].value = pipe.HGetAll(ctx, k.name)
		}
		replies[i].piece = piece{key: k}
		replies[i].ttl = pipe.Do(ctx, "pttl", k.name)
	}
	if err := s.finish(ctx, pipe, replies); err != nil {
		return err
	}
	pieces := make([]piece, len(replies))
	for i, r := range replies {
		pieces[i] = r.piece
	}
	return s.send(ctx, pieces)
}

// readPages reads a hash with HSCAN. The pages begin small, and grow while their values are small.
func (s *scanner) readPages(ctx context.Context, k key) error {
	p := piece{key: k}
	var fields int64
	for cursor, count := uint64(0), int64(2); ; {
		pipe := s.conn.Pipeline()
		page := pipe.HScan(ctx, k.name, cursor, "", count)
		length := pipe.HLen(ctx, k.name)
		replies := []reply{{piece: piece{key: p.key, hash: p.hash, mixed: p.mixed}, value: page, ttl: pipe.Do(ctx, "pttl", k.name)}}
		if err := s.finish(ctx, pipe, replies); err != nil {
			return err
		}
		r := replies[0]
		p = r.piece
		fields += int64(len(p.rows) + len(p.bad))
		_, cursor = page.Val()
		p.more = cursor != 0 && !r.ended
		// Expiry also changes the length.
		expiring := !p.hash.lastOwn.IsZero() || !p.key.expires.IsZero() && p.key.expires.Before(r.now.Add(time.Second))
		if k.fields >= 0 && !expiring && (sizeOf(length) != k.fields || !p.more && fields != k.fields) {
			p.mixed = true
		}
		if err := s.send(ctx, []piece{p}); err != nil || !p.more {
			return err
		}
		count = max(1, min(2*count, pageCount, count*batchBytes/(r.bytes+1)))
	}
}

// reply is what the server has answered for a piece.
type reply struct {
	piece     piece
	value     redis.Cmder // GET, HGETALL or HSCAN
	ttl       *redis.Cmd
	fieldTTLs *redis.IntSliceCmd // nil if they were not requested

	names, values []string  // a string has one empty name
	bytes         int64     // of names and values
	now           time.Time // of the server, after it has answered ttl
	ended         bool      // the key is gone, or cannot be loaded
}

// finish sends a pipeline that has the commands of replies, and fills their pieces with rows. TIME is
// the last command of each pipeline, so that its sum with a TTL is never too early (I2).
func (s *scanner) finish(ctx context.Context, pipe redis.Pipeliner, replies []reply) error {
	now, err := execTimed(ctx, pipe)
	if err != nil {
		return err
	}
	for i := range replies {
		r := &replies[i]
		if err := r.decode(now); err != nil {
			return fmt.Errorf("read key %s: %w", quoted(r.piece.key.name), err)
		}
		if s.fieldExpiry && r.piece.key.kind == kindHash && len(r.names) > 0 {
			r.fieldTTLs = pipe.HPTTL(ctx, r.piece.key.name, r.names...)
		}
	}
	if pipe.Len() > 0 {
		if now, err = execTimed(ctx, pipe); err != nil {
			return err
		}
	}
	for i := range replies {
		if err := replies[i].makeRows(now); err != nil {
			return fmt.Errorf("read key %s: %w", quoted(replies[i].piece.key.name), err)
		}
	}
	return nil
}

func execTimed(ctx context.Context, pipe redis.Pipeliner) (time.Time, error) {
	now := pipe.Time(ctx)
	if err := exec(ctx, pipe); err != nil {
		return time.Time{}, err
	}
	return now.Result()
}

// leaveOut makes the key a bad row.
func (r *reply) leaveOut(why *problem) {
	r.piece.bad = append(r.piece.bad, badPart{problem: why})
	r.ended = true
}

// decode takes the key's expiry and its values from the replies.
func (r *reply) decode(now time.Time) error {
	r.now = now
	ttl, err := r.ttl.Int64()
	firstPage := r.piece.hash.fields == 0
	switch valueErr := r.value.Err(); {
	case err != nil:
		return err
	case isWrongType(valueErr):
		r.leaveOut(badChangedType)
		return nil
	case errors.Is(valueErr, redis.Nil) || valueErr == nil && ttl == ttlOfMissing:
		r.ended = true
		return nil
	case valueErr != nil:
		return valueErr
	case firstPage && ttl > maxTTL.Milliseconds():
		r.leaveOut(badExpiry)
		return nil
	case firstPage && ttl >= 0: // all fields get the same second
		r.piece.key.expires = roundUp(now.Add(time.Duration(ttl) * time.Millisecond))
	}
	switch cmd := r.value.(type) {
	case *redis.StringCmd:
		r.add("", cmd.Val())
	case *redis.MapStringStringCmd:
		for name, value := range cmd.Val() {
			r.add(name, value)
		}
	case *redis.ScanCmd:
		page, _ := cmd.Val()
		for i := 1; i < len(page); i += 2 {
			r.add(page[i-1], page[i])
		}
	}
	return nil
}

func (r *reply) add(name, value string) {
	r.names = append(r.names, name)
	r.values = append(r.values, value)
	r.bytes += int64(len(name) + len(value))
}

// makeRows gives each field the earlier of its own expiry and the key's.
func (r *reply) makeRows(now time.Time) error {
	ttls := slices.Repeat([]int64{-1}, len(r.names))
	if r.fieldTTLs != nil {
		switch err := r.fieldTTLs.Err(); {
		case isWrongType(err):
			r.leaveOut(badChangedType)
			return nil
		case err != nil:
			return err
		}
		ttls = r.fieldTTLs.Val()
		if len(ttls) != len(r.names) && len(ttls) > 0 { // none means that the key is gone
			return fmt.Errorf("HPTTL has answered for %d of %d fields: stop the writers, and repeat the command", len(ttls), len(r.names))
		}
	}
	p := &r.piece
	hashKey := []byte(p.key.name)
	for i, ttl := range ttls {
		name, value := r.names[i], r.values[i]
		var own time.Time
		if ttl >= 0 {
			own = roundUp(now.Add(time.Duration(min(ttl, maxTTL.Milliseconds())) * time.Millisecond))
		}
		expires, later := expiryrow.Split(own, p.key.expires)
		var why *problem
		switch {
		case ttl == ttlOfMissing:
			continue
		case p.key.kind == kindHash && name == "":
			why = badEmptyField
		case name == expiryrow.SortKey:
			why = badReservedField
		case !later.IsZero() && p.hash.laterBytes+laterBytes(name) > maxLaterBytes:
			why = badLaterExpiries
		case len(hashKey)+len(name)+len(value) > maxRowBytes:
			why = badRowSize
		case ttl > maxTTL.Milliseconds() && p.key.expires.IsZero():
			why = badExpiry
		default:
			p.rows = append(p.rows, build.Row{HashKey: hashKey, SortKey: []byte(name), Value: []byte(value),
				ExpireTS: expireTS(expires), Origin: p.key.server.index})
			p.hash.add(name, value)
			p.hash.addExpiry(name, own, later)
		}
		if why != nil {
			p.bad = append(p.bad, badPart{problem: why, detail: ", field " + quoted(name)})
		}
	}
	return nil
}

func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second) }

func expireTS(t time.Time) uint32 {
	if t.IsZero() {
		return 0
	}
	return keys.ExpiryNow(t)
}

// send hands pieces to Source.Next, and then waits as long as the rate limit requires.
func (s *scanner) send(ctx context.Context, pieces []piece) error {
	cost := len(pieces) * KeyCostBytes
	for i := range pieces {
		p := &pieces[i]
		p.addExpiryRow()
		for _, row := range p.rows {
			cost += rowCostBytes + len(row.SortKey) + len(row.Value)
		}
	}
	select {
	case s.batches <- pieces:
		return s.pacer.Did(ctx, cost)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
