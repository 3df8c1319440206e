package kafka

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

// topicIDVersion is the first version of the metadata request that returns topic ids (Kafka 2.8).
// The library knows only earlier ones.
const topicIDVersion = 10

// topicIDRequest asks for the id of a topic, which changes when the topic is recreated. It is a
// protocol.RawExchanger.
type topicIDRequest struct {
	topic     string
	supported bool // by the broker; set by the connection
}

type topicIDResponse struct {
	code int16
	id   string // as Kafka's tools print it; "" if the broker has none
}

func (*topicIDRequest) ApiKey() protocol.ApiKey  { return protocol.Metadata }
func (*topicIDResponse) ApiKey() protocol.ApiKey { return protocol.Metadata }

func (*topicIDRequest) Required(map[protocol.ApiKey]int16) bool { return true }

func (r *topicIDRequest) RawExchange(rw io.ReadWriter) (kafka.Response, error) {
	if !r.supported {
		return &topicIDResponse{}, nil
	}
	be := binary.BigEndian
	out := be.AppendUint16(be.AppendUint16(make([]byte, sizeBytes), uint16(protocol.Metadata)), topicIDVersion)
	out = append(be.AppendUint16(be.AppendUint32(out, fetchCorrelation), uint16(len(clientID))), clientID...)
	out = append(out, 0, 1+1)              // no tagged fields; one topic
	out = append(out, make([]byte, 16)...) // by its name
	out = append(binary.AppendUvarint(out, uint64(len(r.topic)+1)), r.topic...)
	out = append(out, 0, 0, 0, 0, 0) // no tagged fields, no creation, no ACLs of two kinds, no tagged fields
	be.PutUint32(out, uint32(len(out)-sizeBytes))
	if _, err := rw.Write(out); err != nil {
		return nil, err
	}
	return readTopicID(rw)
}

func readTopicID(from io.Reader) (*topicIDResponse, error) {
	r := &fieldReader{from: from, left: sizeBytes}
	r.left = r.int32()
	r.int32() // correlation id
	r.taggedFields()
	r.int32() // throttle time, which the ordinary metadata request gets too
	for brokers := r.uvarint() - 1; brokers > 0 && r.err == nil; brokers-- {
		r.int32()                // id
		r.bytes(r.uvarint() - 1) // host
		r.int32()                // port
		r.bytes(r.uvarint() - 1) // rack
		r.taggedFields()
	}
	r.bytes(r.uvarint() - 1) // cluster id
	r.int32()                // controller
	r.uvarint()              // one topic
	response := &topicIDResponse{code: r.int16()}
	r.bytes(r.uvarint() - 1) // name
	id := r.bytes(16)
	r.bytes(r.left)
	if r.err != nil {
		return nil, fmt.Errorf("read a metadata response: %w", r.err)
	}
	if [16]byte(id) != [16]byte{} {
		response.id = base64.RawURLEncoding.EncodeToString(id)
	}
	return response, nil
}

func (r *fieldReader) uvarint() (n int64) {
	for shift := 0; shift < 35; shift += 7 {
		b := r.fill(r.scratch[:1])[0]
		n |= int64(b&0x7f) << shift
		if b < 0x80 {
			break
		}
	}
	return n
}

// taggedFields skips them.
func (r *fieldReader) taggedFields() {
	for n := r.uvarint(); n > 0 && r.err == nil; n-- {
		r.uvarint()
		r.bytes(r.uvarint())
	}
}
