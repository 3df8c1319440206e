package gateway

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/client"
)

// execPerKey runs the commands on each key as a transaction of their own (Options.AtomicPerKey).
func (c *call) execPerKey(ctx context.Context, queued []call) error {
	parts := make([][]call, len(queued))
	var keys [][]byte
	byKey := map[string][]*call{}
	for i := range queued {
		parts[i] = queued[i].split()
		for j := range parts[i] {
			part := &parts[i][j]
			key := part.onlyKey()
			if byKey[string(key)] == nil {
				keys = append(keys, key)
			}
			byKey[string(key)] = append(byKey[string(key)], part)
		}
	}
	var replyBytes atomic.Int64
	var answered atomic.Bool
	c.session.gateway.workers.inKeyOrder(len(keys), parallelKeys, func(i int) []byte { return keys[i] }, func(i int) {
		if c.runGroup(ctx, keys[i], byKey[string(keys[i])], &replyBytes) == nil && keys[i] != nil {
			answered.Store(true)
		}
	})
	c.local = !answered.Load()
	c.array(len(queued))
	for i := range queued {
		c.buf = append(c.buf, queued[i].merge(parts[i])...)
	}
	return nil
}

// split returns one call for each key of a command.
func (c *call) split() (parts []call) {
	step := keyPositions[c.command.scope][2]
	if keyPositions[c.command.scope][1] != -1 || c.command.indivisible {
		return []call{*c}
	}
	for args := range slices.Chunk(c.args, int(step)) {
		part := *c
		part.args = args
		parts = append(parts, part)
	}
	return parts
}

// runGroup gives each call on one key its reply. replyBytes counts those of all groups.
func (c *call) runGroup(ctx context.Context, key []byte, group []*call, replyBytes *atomic.Int64) (err error) {
	size := 0
	run := func(r *row) error {
		size = 0
		for _, part := range group {
			reply, err := part.within(ctx, r)
			part.buf, size = reply, size+len(reply)
			if err != nil {
				return err
			}
			if replyBytes.Load()+int64(size) > maxReplyBytes {
				return errReplyTooLarge
			}
		}
		return nil
	}
	if key == nil {
		err = run(newRow(nil, client.Current{}))
	} else {
		var needs need
		for _, part := range group {
			needs = needs.and(part.needs())
		}
		err = c.session.gateway.updates.do(ctx, c.table, key, needs, run)
	}
	if err == nil {
		replyBytes.Add(int64(size))
		return nil
	}
	for _, part := range group {
		part.finish(err)
	}
	return err
}

// merge returns the reply to a command from those to its parts.
func (c *call) merge(parts []call) []byte {
	if len(parts) == 1 {
		return parts[0].buf
	}
	var errs []error
	for i := range parts {
		if reply := parts[i].buf; reply[0] == '-' {
			errs = append(errs, redisError(bytes.TrimSpace(reply[1:])))
		}
	}
	if err := c.partsFailed(errs, len(parts)); err != nil {
		return c.finish(err)
	}
	switch parts[0].buf[0] {
	case '*':
		c.array(len(parts))
		for i := range parts {
			c.buf = append(c.buf, bytes.TrimPrefix(parts[i].buf, []byte("*1\r\n"))...)
		}
	case ':':
		c.integer(int64(len(slices.DeleteFunc(parts, func(part call) bool { return part.buf[1] == '0' }))))
	default:
		c.ok()
	}
	return c.buf
}
