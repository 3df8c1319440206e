package replica

import (
	"bytes"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/disk/diskread"
)

// Received rows are compared with the timetags that their keys have here. A record takes most of a
// partition's latches, so the timetags are read before latching. Under the latches, a key is read
// again only if its latch was held meanwhile, and its blocks are in the cache by then.

// tagsPerRead bounds how long a read keeps the engine from being replaced.
const tagsPerRead = 256

// storedTag is the proposed or stored timetag of a key, including tombstones and expired rows.
type storedTag struct {
	key             []byte // nil until it is read
	tag             hlc.Timetag
	found, proposed bool
}

// earlyTags are timetags that were read without latches. The zero value has none.
type earlyTags struct {
	tags     []storedTag // by mutation
	epoch    uint64
	releases [latchStripes]uint64
}

// readEarly reads the timetags that receive is likely to need. It leaves all errors to receive.
func (p *proposer) readEarly(r *Received, muts []mutation.Mutation) (early earlyTags) {
	largest, err := p.largestTag()
	if err != nil || !slices.ContainsFunc(muts, func(m mutation.Mutation) bool { return m.Timetag <= largest }) || !p.follows(r) {
		return early
	}
	for i := range p.latches { // first: an ingest takes the latches, and is not evaluable until it is applied
		early.releases[i] = p.latches[i].releases.Load()
	}
	p.mu.Lock()
	early.epoch, err = p.epoch, p.evaluable()
	p.mu.Unlock()
	if tags := make([]storedTag, len(muts)); err == nil && p.fillTags(tags, muts) == nil {
		early.tags = tags
	}
	return early
}

// follows reports whether r would be applied now.
func (p *proposer) follows(r *Received) bool {
	stored, _, err := p.position(r.Source)
	if err != nil {
		return false
	}
	meta := p.g.meta.Load()
	result, _, err := meta.links.judge(r, stored, &meta.loads)
	return err == nil && result.Outcome == stream.Apply
}

// currentTags returns the timetags that muts must exceed. The caller holds their latches, and has
// checked evaluable in epoch.
func (p *proposer) currentTags(muts []mutation.Mutation, early *earlyTags, epoch uint64) ([]storedTag, error) {
	tags := early.tags
	if tags == nil || early.epoch != epoch {
		tags = make([]storedTag, len(muts))
	}
	for i := range tags {
		if tags[i].key == nil {
			continue
		}
		hashKey, _, _ := keys.Split(tags[i].key) // checked before
		if stripe := stripeOf(hashKey); p.latches[stripe].releases.Load() != early.releases[stripe] {
			tags[i] = storedTag{}
		}
	}
	return tags, p.fillTags(tags, muts)
}

// fillTags reads the tags that are not read yet. It skips mutations that are newer than all rows,
// which is the usual case without local writes.
func (p *proposer) fillTags(tags []storedTag, muts []mutation.Mutation) error {
	largest, err := p.largestTag()
	if err != nil {
		return err
	}
	var unread []*storedTag
	for i := range tags {
		if t := &tags[i]; t.key == nil && muts[i].Timetag <= largest {
			t.key, unread = muts[i].Key, append(unread, t)
		}
	}
	for part := range slices.Chunk(unread, tagsPerRead) {
		// An entry leaves the overlay only after the engine shows it, so the overlay comes first.
		part = p.fillProposed(part)
		if err := p.g.eng.use(func(e *engine.Engine) error { return p.g.host.readTags(e, part) }); err != nil {
			return err
		}
	}
	return nil
}

// fillProposed fills the tags of keys in the overlay, and returns the others.
func (p *proposer) fillProposed(tags []*storedTag) []*storedTag {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(tags, func(t *storedTag) bool {
		v, ok := p.overlay[string(t.key)]
		if ok {
			t.tag = v.value.Timetag
			t.found = !v.removed()
			t.proposed = true
		}
		return ok
	})
}

// largestTag returns an upper bound of all stored and proposed timetags, if the caller holds latches
// and has checked evaluable: all entries of earlier leaders are then applied.
func (p *proposer) largestTag() (hlc.Timetag, error) {
	p.mu.Lock()
	tagged := p.tagged
	p.mu.Unlock()
	return p.g.eng.with(func(e *engine.Engine) (hlc.Timetag, error) { return max(tagged, e.Applied().MaxTimetag), nil })
}

// readTags reads tags in turn until a read waits for a slow disk, and the rest concurrently. Sorted keys,
// as in a sync, share an iterator.
func (h *Host) readTags(e *engine.Engine, tags []*storedTag) (err error) {
	read := e.Timetag
	if n := len(tags); n >= minWalkedRows && slices.IsSortedFunc(tags, func(a, b *storedTag) int { return bytes.Compare(a.key, b.key) }) {
		rows, err := walkRows(e, tags[0].key, tags[n-1].key)
		if err != nil {
			return err
		}
		defer rows.close()
		read = func(key []byte) (hlc.Timetag, bool, error) {
			v, found, err := rows.get(key)
			return v.Timetag, found, err
		}
	}
	for i, t := range tags {
		began := h.opts.Mono()
		if t.tag, t.found, err = read(t.key); err != nil {
			return err
		}
		if h.lookups.Source(time.Duration(h.opts.Mono()-began)) == diskread.SlowDisk {
			rest := tags[i+1:]
			return h.lookups.Overlap(len(rest), func(i int) (err error) {
				rest[i].tag, rest[i].found, err = e.Timetag(rest[i].key)
				return err
			})
		}
	}
	return nil
}
