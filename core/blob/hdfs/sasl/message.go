package sasl

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

var errMalformed = errors.New("malformed message")

// message is an encoded protocol buffer. The handshakes need a dozen fields of Hadoop's messages,
// and the HDFS library does not export its generated types.
type message []byte

func (m message) withNumber(field protowire.Number, value uint64) message {
	return protowire.AppendVarint(protowire.AppendTag(m, field, protowire.VarintType), value)
}

func (m message) withBytes(field protowire.Number, value []byte) message {
	return protowire.AppendBytes(protowire.AppendTag(m, field, protowire.BytesType), value)
}

// fields are the varint and length-delimited values of a message. They alias it.
type fields struct {
	numbers map[protowire.Number]uint64
	lists   map[protowire.Number][][]byte
}

// maxFields is far more than any message of a handshake has.
const maxFields = 256

func parse(m []byte) (fields, error) {
	f := fields{numbers: map[protowire.Number]uint64{}, lists: map[protowire.Number][][]byte{}}
	for count := 0; len(m) > 0; count++ {
		field, kind, n := protowire.ConsumeField(m)
		if n < 0 || count == maxFields {
			return fields{}, errMalformed
		}
		_, _, tag := protowire.ConsumeTag(m)
		switch kind {
		case protowire.VarintType:
			f.numbers[field], _ = protowire.ConsumeVarint(m[tag:])
		case protowire.BytesType:
			value, _ := protowire.ConsumeBytes(m[tag:])
			f.lists[field] = append(f.lists[field], value)
		}
		m = m[n:]
	}
	return f, nil
}

// parseDelimited parses a message that is preceded by its length, and returns what follows it.
func parseDelimited(data []byte) (_ fields, rest []byte, err error) {
	m, n := protowire.ConsumeBytes(data)
	if n < 0 {
		return fields{}, nil, errMalformed
	}
	f, err := parse(m)
	return f, data[n:], err
}

// bytes returns the first value of a field, or nil.
func (f fields) bytes(field protowire.Number) []byte {
	if len(f.lists[field]) == 0 {
		return nil
	}
	return f.lists[field][0]
}

// refusal reports a server's error message, without the Java stack that may follow it.
func refusal(text string) error {
	line, _, _ := strings.Cut(text, "\n")
	return fmt.Errorf("the server refused: %.300q", line)
}
