package inspect

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/logstore"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// Log is the raft log of one replica.
type Log struct {
	Replica       string `json:"replica"`
	First         uint64 `json:"first_index"`
	Last          uint64 `json:"last_index"`
	TruncatedTerm uint64 `json:"truncated_term"` // of the entry before the first
	Term          uint64 `json:"term"`
	Vote          uint64 `json:"vote"`
	Commit        uint64 `json:"commit"`
	Bytes         uint64 `json:"bytes"`
	Damage        string `json:"damage,omitempty"`
}

// Entry is one raft entry.
type Entry struct {
	Index   uint64  `json:"index"`
	Term    uint64  `json:"term"`
	Type    string  `json:"type"` // of raft: normal, or a change of members
	Bytes   int     `json:"bytes"`
	Kind    string  `json:"kind,omitempty"`
	HLC     string  `json:"hlc,omitempty"`
	Batches []Batch `json:"batches,omitempty"`
	Damage  string  `json:"damage,omitempty"`
}

// Batch is what one request came to.
type Batch struct {
	TS        string     `json:"ts"`
	Mutations []Mutation `json:"mutations"`
}

// Mutation is the effect on one key.
type Mutation struct {
	Op       string     `json:"op"`
	Key      Key        `json:"key"`
	ExpireTS uint32     `json:"expire_ts,omitempty"`
	Timetag  string     `json:"timetag,omitempty"`
	Value    quote.Text `json:"value,omitempty"`
}

// Logs lists the raft logs of the directory, without changing a file of it, and calls entries, if it is not nil, with the store to read them from. The store is
// closed when it returns.
func (d *DataDir) Logs(entries func(*LogReader) error) (_ []Log, err error) {
	store, err := logstore.Open(filepath.Join(d.path, logName), logstore.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	ids := store.Replicas()
	slices.SortFunc(ids, compare)
	logs := make([]Log, 0, len(ids))
	for _, id := range ids {
		logs = append(logs, summary(store.Log(id)))
	}
	if entries != nil {
		err = entries(&LogReader{store})
	}
	return logs, err
}

func summary(log *logstore.Log) Log {
	s := Log{Replica: log.ID().String(), Bytes: log.Bytes()}
	if err := log.Check(); err != nil {
		s.Damage = err.Error()
		return s
	}
	first, ferr := log.FirstIndex()
	last, lerr := log.LastIndex()
	if err := errors.Join(ferr, lerr); err != nil {
		s.Damage = err.Error()
	}
	s.First, s.Last = first, last
	_, s.TruncatedTerm = log.Truncated()
	if hard := log.HardState(); hard != nil {
		s.Term = hard.GetTerm()
		s.Vote = hard.GetVote()
		s.Commit = hard.GetCommit()
	}
	return s
}

// LogReader reads entries.
type LogReader struct{ store *logstore.Store }

// readBytes is how much is read at a time.
const readBytes = 1 << 20

// Entries calls fn for the entries from first on, up to last, 0 = the ends of the log. A damaged one is passed on as such.
func (r *LogReader) Entries(id keys.ReplicaID, first, last uint64, fn func(Entry) error) error {
	if !slices.Contains(r.store.Replicas(), id) {
		return fmt.Errorf("there is no log of replica %s", id)
	}
	log := r.store.Log(id)
	if err := log.Check(); err != nil {
		return fmt.Errorf("log of replica %s: %w", id, err)
	}
	from, to, err := clip(log, first, last)
	if err != nil {
		return err
	}
	for at := from; at <= to; {
		raw, err := log.Entries(at, to+1, readBytes)
		if err != nil {
			return fmt.Errorf("read entry %d of replica %s: %w", at, id, err)
		}
		for _, e := range raw {
			if err := fn(entryOf(e.GetIndex(), e.GetTerm(), e.GetType().String(), e.GetData())); err != nil {
				return err
			}
		}
		at += uint64(len(raw))
	}
	return nil
}

// clip is the part of [first, last] that the log has.
func clip(log *logstore.Log, first, last uint64) (from, to uint64, err error) {
	from, ferr := log.FirstIndex()
	to, lerr := log.LastIndex()
	if last > 0 {
		to = min(to, last)
	}
	return max(from, first), to, errors.Join(ferr, lerr)
}

// typeNormal is what raft calls an entry that is no change of members.
const typeNormal = "EntryNormal"

func entryOf(index, term uint64, typ string, data []byte) Entry {
	e := Entry{Index: index, Term: term, Type: typ, Bytes: len(data)}
	if typ != typeNormal || len(data) == 0 {
		return e // a change of members, or the empty entry that starts a term
	}
	var decoded mutation.Entry
	if err := mutation.Decode(data, &decoded); err != nil {
		e.Damage = err.Error()
		return e
	}
	e.Kind, e.HLC = kindNames[decoded.Kind], decoded.HLC.String()
	for _, b := range decoded.Batches {
		e.Batches = append(e.Batches, batchOf(b))
	}
	return e
}

var (
	kindNames = map[mutation.Kind]string{mutation.KindData: "data", mutation.KindSweep: "sweep", mutation.KindIngest: "ingest", mutation.KindSplit: "split"}
	opNames   = map[mutation.Op]string{
		mutation.OpPut: "put", mutation.OpDelete: "delete", mutation.OpOwnPut: "own-put", mutation.OpOwnDelete: "own-delete", mutation.OpSweep: "sweep",
	}
)

func batchOf(b mutation.Batch) Batch {
	out := Batch{TS: b.TS.String()}
	for _, m := range b.Mutations {
		one := Mutation{Op: opNames[m.Op], Key: keyOf(m.Key), ExpireTS: m.ExpireTS, Value: slices.Clone(m.Value)}
		if m.Timetag != 0 {
			one.Timetag = m.Timetag.String()
		}
		out.Mutations = append(out.Mutations, one)
	}
	return out
}

// Key is a key on disk: of a row, or of one of the replica's own records.
type Key struct {
	Hash quote.Text `json:"hash_key,omitempty"`
	Sort quote.Text `json:"sort_key,omitempty"`
	Own  string     `json:"own_record,omitempty"`
}

func keyOf(raw []byte) Key {
	if keys.IsOwn(raw) {
		return Key{Own: string(raw[len(keys.OwnPrefix):])}
	}
	hash, sort, err := keys.Split(raw)
	if err != nil {
		return Key{Own: "malformed key " + fmt.Sprintf("%x", raw)}
	}
	return Key{Hash: slices.Clone(hash), Sort: slices.Clone(sort)}
}
