package transport

import (
	"bytes"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// unmarshal is proto.Unmarshal with a fast path for appends and their responses. raftpb has a pointer
// for each number, which the library allocates one by one; here they share the allocation of their
// message or entry. Anything that the fast path does not know is left to the library.
func unmarshal(src []byte) (*raftpb.Message, error) {
	if m := unmarshalAppend(src); m != nil {
		return m, nil
	}
	m := new(raftpb.Message)
	return m, proto.Unmarshal(src, m)
}

// Field numbers of raftpb.Message and raftpb.Entry.
const (
	fieldType, fieldTo, fieldFrom, fieldTerm            = 1, 2, 3, 4
	fieldLogTerm, fieldIndex, fieldEntries, fieldCommit = 5, 6, 7, 8

	fieldEntryType, fieldEntryTerm, fieldEntryIndex, fieldEntryData = 1, 2, 3, 4
)

func unmarshalAppend(src []byte) *raftpb.Message {
	box := new(struct {
		msg     raftpb.Message
		kind    raftpb.MessageType
		numbers [fieldCommit + 1]uint64
	})
	m := &box.msg
	numbers := [...]**uint64{
		fieldTo: &m.To, fieldFrom: &m.From, fieldTerm: &m.Term, fieldLogTerm: &m.LogTerm, fieldIndex: &m.Index, fieldCommit: &m.Commit,
	}
	for len(src) > 0 {
		f, ok := nextField(&src)
		switch {
		case !ok || f.number > fieldCommit || f.isBytes != (f.number == fieldEntries):
			return nil
		case f.number == fieldType:
			box.kind, m.Type = raftpb.MessageType(f.value), &box.kind
		case f.number == fieldEntries:
			e := unmarshalEntry(f.bytes)
			if e == nil {
				return nil
			}
			m.Entries = append(m.Entries, e)
		default:
			box.numbers[f.number], *numbers[f.number] = f.value, &box.numbers[f.number]
		}
	}
	return m
}

// unmarshalEntry copies the data: the log cache keeps an entry long after its frame.
func unmarshalEntry(src []byte) *raftpb.Entry {
	box := new(struct {
		entry       raftpb.Entry
		kind        raftpb.EntryType
		term, index uint64
	})
	e := &box.entry
	for len(src) > 0 {
		f, ok := nextField(&src)
		switch {
		case !ok || f.number > fieldEntryData || f.isBytes != (f.number == fieldEntryData):
			return nil
		case f.number == fieldEntryType:
			box.kind, e.Type = raftpb.EntryType(f.value), &box.kind
		case f.number == fieldEntryTerm:
			box.term, e.Term = f.value, &box.term
		case f.number == fieldEntryIndex:
			box.index, e.Index = f.value, &box.index
		default:
			e.Data = bytes.Clone(f.bytes)
		}
	}
	return e
}

// field is a protobuf field that holds a varint or bytes.
type field struct {
	number  protowire.Number
	isBytes bool
	value   uint64
	bytes   []byte
}

// nextField takes such a field off src.
func nextField(src *[]byte) (f field, ok bool) {
	number, kind, tag := protowire.ConsumeTag(*src)
	if tag < 0 {
		return f, false
	}
	f.number, f.isBytes = number, kind == protowire.BytesType
	n := -1
	switch kind {
	case protowire.VarintType:
		f.value, n = protowire.ConsumeVarint((*src)[tag:])
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes((*src)[tag:])
	}
	if n < 0 {
		return f, false
	}
	*src = (*src)[tag+n:]
	return f, true
}
