package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// A step of UNLINK deletes up to so many fields, or so many bytes of their keys.
const (
	unlinkFields = 4096
	unlinkBytes  = 256 << 10
	// unlinkWithin bounds all steps, and so how long they delay a stop. Repeating the command continues its work.
	unlinkWithin = 30 * time.Second
)

// unlink is DEL, except that it removes a hash in steps if one write cannot.
func unlink(ctx context.Context, c *call) error {
	return c.countEach(c.args, func(i int) (bool, error) {
		existed, err := c.removeKey(ctx, c.args[i])
		if c.row != nil || !errors.Is(err, errHashTooLarge) && !errors.Is(err, client.ErrTooLarge) {
			return existed, err
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(unlinkWithin, c.session.gateway.opts.Cluster.Timeout))
		defer cancel()
		begun, err := c.removeFields(ctx, c.args[i])
		if err == nil {
			existed, err = c.removeKey(ctx, c.args[i]) // what was added meanwhile
		}
		if err != nil && begun {
			return false, redisError(fmt.Sprintf("OUTCOMEUNKNOWN only some fields were deleted, so repeat the command: %v", err))
		}
		return existed || begun, err
	})
}

// removeFields deletes the fields that one scan finds, and reports whether it has deleted any.
func (c *call) removeFields(ctx context.Context, key []byte) (begun bool, _ error) {
	var names [][]byte
	size := 0
	for r, err := range c.table.Scan(ctx, key, client.SortKeyRange{}, client.ScanOptions{NoValues: true}) {
		if err != nil {
			return begun, err
		}
		if !isField(r.SortKey) {
			continue
		}
		if len(names) == unlinkFields || len(names) > 0 && size+len(key)+len(r.SortKey) > unlinkBytes {
			if err := c.table.MultiDelete(ctx, key, names); err != nil {
				return begun, err
			}
			begun = true
			names, size = nil, 0
		}
		names = append(names, r.SortKey)
		size += len(key) + len(r.SortKey)
	}
	return begun, nil
}
