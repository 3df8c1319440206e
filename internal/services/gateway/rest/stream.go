package rest

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"unicode/utf8"
)

// JSON can be six times as long as its rows. So a large answer is encoded while it is sent, and a
// client that reads slowly holds only the rows and one piece of their JSON (H5).
const (
	// pieceBytes of a key or value are encoded at a time. It is a multiple of 3, so base64 pads only the last.
	pieceBytes = 6 << 10
	// streamBytes are written at a time.
	streamBytes = 32 << 10
)

// streamed is an answer that writes the same bytes as json.Marshal would.
type streamed interface{ writeTo(*stream) }

// stream ignores the errors of its writes: bufio.Writer keeps the first, and discards what follows.
type stream struct{ out *bufio.Writer }

// replyRows is reply for an answer whose rows the call holds.
func (c *call) replyRows(answer streamed) error {
	if c.held <= smallBytes {
		return c.reply(answer)
	}
	c.header.Set("Content-Type", "application/json")
	c.status = http.StatusOK
	c.large = answer
	return c.hold(streamBytes + 6*pieceBytes)
}

func send(w io.Writer, answer streamed) error {
	s := &stream{bufio.NewWriterSize(w, streamBytes)}
	answer.writeTo(s)
	s.text("\n")
	return s.out.Flush()
}

func (s *stream) text(json string) { _, _ = s.out.WriteString(json) }

// blob writes prefix, and then b as blob.MarshalJSON would.
func (s *stream) blob(prefix string, b blob) {
	s.text(prefix)
	switch {
	case b == nil:
		s.text("null")
	case utf8.Valid(b):
		s.quoted(b)
	default:
		s.text(`{"base64":"`)
		for piece := range slices.Chunk(b, pieceBytes) {
			_, _ = s.out.Write(base64.StdEncoding.AppendEncode(s.out.AvailableBuffer(), piece))
		}
		s.text(`"}`)
	}
}

func (s *stream) quoted(text []byte) {
	s.text(`"`)
	for len(text) > 0 {
		n := min(len(text), pieceBytes)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n--
		}
		piece, _ := json.Marshal(string(text[:n])) // strings always have a JSON form
		if _, err := s.out.Write(piece[1 : len(piece)-1]); err != nil {
			return
		}
		text = text[n:]
	}
	s.text(`"`)
}

func separator(index int) string {
	if index == 0 {
		return ""
	}
	return ","
}

func (p page) writeTo(s *stream) {
	s.text(`{"rows":[`)
	for i, r := range p.Rows {
		s.text(separator(i) + "{")
		if r.HashKey != nil {
			s.blob(`"hash_key":`, r.HashKey)
			s.text(",")
		}
		s.blob(`"sort_key":`, r.SortKey)
		s.blob(`,"value":`, r.Value)
		if r.Expires != 0 {
			s.text(`,"expires":` + strconv.FormatInt(r.Expires, 10))
		}
		s.text("}")
	}
	s.text("]")
	if p.Next != nil {
		s.blob(`,"next":`, p.Next)
	}
	s.text("}")
}

func (b batch) writeTo(s *stream) {
	s.text(`{"values":[`)
	for i, value := range b.Values {
		s.blob(separator(i), value)
	}
	s.text("]}")
}
