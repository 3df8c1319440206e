package node

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node/kv"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const (
	// sampleEvery is the mean number of requests per sampled one. Sampling is random, because a client's
	// requests may be periodic. Nothing but the list of hot keys depends on it.
	sampleEvery = 16
	// keySlots and keptKeyBytes bound a summary to 10 KiB. A key with more than 1/keySlots of the samples
	// always has a slot.
	keySlots     = 32
	keptKeyBytes = 256
	// A key is listed from this share of the samples, and only if they are too many to be chance.
	hotShare   = 0.02
	hotSamples = 4
)

func sampled() bool { return rand.Uint32()%sampleEvery == 0 }

var keySeed = maphash.MakeSeed()

// keySummary finds the most frequent keys of a stream with the Space-Saving algorithm: a key without a
// slot takes over the one with the lowest count. It is safe for concurrent use.
type keySummary struct {
	mu    sync.Mutex // guards all below
	slots []keySlot  // nil while there is no traffic
	total float64
}

type keySlot struct {
	hash   uint64 // of the whole key
	prefix []byte
	length int
	count  float64 // an upper bound of the key's samples
	own    float64 // a lower bound: those since it got the slot
}

// add counts a sample. Requests without a hash key have none that could be hot.
func (s *keySummary) add(key []byte) {
	hash := maphash.Bytes(keySeed, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total++
	if len(key) == 0 {
		return
	}
	lowest := 0
	for i := range s.slots {
		if slot := &s.slots[i]; slot.hash == hash {
			slot.count++
			slot.own++
			return
		} else if slot.count < s.slots[lowest].count {
			lowest = i
		}
	}
	if len(s.slots) < keySlots {
		s.slots, lowest = append(s.slots, keySlot{}), len(s.slots)
	}
	slot := &s.slots[lowest]
	prefix := append(slot.prefix[:0], key[:min(len(key), keptKeyBytes)]...)
	*slot = keySlot{hash: hash, prefix: prefix, length: len(key), count: slot.count + 1, own: 1}
}

// fade multiplies all counts, and frees the summary once less than a sample is left.
func (s *keySummary) fade(factor float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total *= factor
	if s.total < 0.5 {
		s.slots, s.total = nil, 0
	}
	for i := range s.slots {
		s.slots[i].count *= factor
		s.slots[i].own *= factor
	}
}

// hottest lists the hot keys, the hottest first, in a stream of perSecond requests.
func (s *keySummary) hottest(index int32, kind string, perSecond int64) (list []admin.HotKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, slot := range s.slots {
		if share := slot.own / s.total; share >= hotShare && slot.own >= hotSamples {
			list = append(list, admin.HotKey{
				Index: index, Kind: kind, HashKey: bytes.Clone(slot.prefix), KeyBytes: slot.length,
				Share: share, PerSecond: int64(share * float64(perSecond)),
			})
		}
	}
	slices.SortFunc(list, func(a, b admin.HotKey) int { return cmp.Compare(b.Share, a.Share) })
	return list
}

// withoutMoved drops the keys that a split has taken from the partition, where they have not faded
// yet. The partition of an empty or truncated hash key is unknown, so those stay.
func (p *partition) withoutMoved(list []admin.HotKey) []admin.HotKey {
	count := p.splitCount()
	return slices.DeleteFunc(list, func(k admin.HotKey) bool {
		whole := len(k.HashKey) > 0 && len(k.HashKey) == k.KeyBytes
		return count != 0 && whole && keys.PartitionOf(keys.Hash(k.HashKey), count) != p.id.Index
	})
}

// hashKeyRead is the hash key that a read is about, or any one of a batch. It is nil for full scans and
// for the later requests of any scan.
func hashKeyRead(name string, args any) []byte {
	switch q := args.(type) {
	case *wire.KeyRequest:
		if name == wire.RPCSortkeyCount {
			return q.Key
		}
		return kv.RouteOf(q.Key)
	case *wire.MultiGetRequest:
		return q.HashKey
	case *wire.SelectRequest:
		return q.HashKey
	case *wire.BatchGetRequest:
		if len(q.Keys) > 0 {
			return q.Keys[rand.IntN(len(q.Keys))].HashKey
		}
	case *wire.GetScannerRequest:
		if !q.FullScan {
			return kv.RouteOf(q.StartKey)
		}
	}
	return nil
}

// Hotspots describes the traffic of the partitions of a table that this node leads.
func (n *Node) Hotspots(table int32) admin.NodeHotspots {
	out := admin.NodeHotspots{Partitions: []admin.HotPartition{}, Keys: []admin.HotKey{}}
	for id, p := range *n.handler.partitions.served.Load() {
		load, leads := p.meter.rates()
		if id.Table != table || !leads {
			continue
		}
		out.Partitions = append(out.Partitions, admin.HotPartition{
			Index: id.Index, Node: uint32(n.opts.Node),
			Reads: load.Reads, Writes: load.Writes, ReadBytes: load.ReadBytes, WriteBytes: load.WriteBytes,
		})
		out.Keys = append(out.Keys, p.withoutMoved(p.readKeys.hottest(id.Index, "read", load.Reads))...)
		out.Keys = append(out.Keys, p.withoutMoved(p.writeKeys.hottest(id.Index, "write", load.Writes))...)
	}
	return out
}

// detectHotkey answers Apache Pegasus's detect_hotkey. Sampling is always on, so starting and stopping
// it only succeed.
func (n *Node) detectHotkey(q *wire.DetectHotkeyRequest) wire.Message {
	p := n.handler.partitions.get(q.PID)
	switch {
	case p == nil:
		return &wire.DetectHotkeyResponse{Err: wire.ErrObjectNotFound, ErrHint: "this node has no replica of partition " + q.PID.String()}
	case q.Action != wire.DetectQuery:
		return &wire.DetectHotkeyResponse{Err: wire.ErrOK}
	}
	summary := &p.readKeys
	if q.Type == wire.HotkeyWrite {
		summary = &p.writeKeys
	}
	list := p.withoutMoved(summary.hottest(q.PID.Index, "", 0))
	if len(list) == 0 {
		return &wire.DetectHotkeyResponse{Err: wire.ErrBusy, ErrHint: "this replica has no hot hash key now: ask the partition's leader, or retry later"}
	}
	quoted := strconv.QuoteToASCII(string(list[0].HashKey))
	return &wire.DetectHotkeyResponse{Err: wire.ErrOK, HotkeyResult: quoted[1 : len(quoted)-1]}
}
