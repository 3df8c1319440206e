package gateway

import (
	"bytes"
	"fmt"
	"math"

	"github.com/pegasuskv/pegasus/internal/services/gateway/numbers"
)

const (
	// A command above these bounds is read, dropped and answered with an error.
	maxCommandBytes      = 8 << 20
	maxLoginCommandBytes = 16 << 10 // before the client has authenticated
	maxArguments         = 1 << 16
	// argumentOverheadBytes is charged for each argument, so that empty ones count too.
	argumentOverheadBytes = 24

	// Input above these bounds is a protocol error, as in Redis.
	maxInlineBytes = 64 << 10
	maxBulkBytes   = 512 << 20
	maxHeaderBytes = 32
)

// protocolError is input after which the start of the next command is unknown.
type protocolError string

func (e protocolError) Error() string { return "ERR Protocol error: " + string(e) }

// request is a parsed command.
type request struct {
	args     [][]byte // nil if it is too large
	bytes    int
	tooLarge bool
}

// parser cuts a stream into requests. It allocates for bytes that have arrived, never for a declared
// length, and resumes where it stopped. Requests point into its buffer, which is never overwritten.
type parser struct {
	buf     []byte  // not parsed yet
	partial request // of the array that is being parsed
	missing int     // its elements that are still to come
	skip    int     // bytes still to drop of an element that is too large
}

// feed adds input. The parser owns chunk from now on.
func (p *parser) feed(chunk []byte) {
	if len(p.buf) == 0 {
		p.buf = chunk
		return
	}
	p.buf = append(p.buf, chunk...)
}

// next returns the next request, keeping at most maxBytes of it. ok is false if more input is needed.
func (p *parser) next(maxBytes int) (r request, ok bool, err error) {
	for len(p.buf) > 0 {
		var progress bool
		switch {
		case p.skip > 0:
			n := min(p.skip, len(p.buf))
			p.buf = p.buf[n:]
			p.skip -= n
			progress = true
		case p.missing > 0:
			progress, err = p.element(maxBytes)
		case p.buf[0] == '*':
			progress, err = p.array()
		default:
			progress, err = p.inline()
		}
		if err != nil || !progress {
			return request{}, false, err
		}
		if p.missing == 0 && p.skip == 0 && (len(p.partial.args) > 0 || p.partial.tooLarge) {
			r, p.partial = p.partial, request{}
			return r, true, nil
		}
	}
	p.buf = nil // an idle connection must not retain the buffer of a large command
	return request{}, false, nil
}

// array consumes the header of an array. An empty or null array is no command.
func (p *parser) array() (progress bool, err error) {
	count, rest, err := header(p.buf, math.MinInt32, math.MaxInt32, "invalid multibulk length")
	if rest == nil {
		return false, err
	}
	p.buf, p.missing = rest, max(count, 0)
	if p.partial.tooLarge = count > maxArguments; !p.partial.tooLarge {
		p.partial.args = make([][]byte, 0, min(p.missing, 8))
	}
	return true, nil
}

// element consumes a bulk string, or begins to skip it.
func (p *parser) element(maxBytes int) (progress bool, err error) {
	if p.buf[0] != '$' {
		return false, protocolError(fmt.Sprintf("expected '$', got %q", p.buf[0]))
	}
	size, rest, err := header(p.buf, 0, maxBulkBytes, "invalid bulk length")
	if rest == nil {
		return false, err
	}
	total := p.partial.bytes + size + argumentOverheadBytes
	switch {
	case p.partial.tooLarge || total > maxBytes:
		p.partial = request{tooLarge: true}
		p.buf, p.skip = rest, size+2
	case len(rest) < size+2:
		return false, nil
	case string(rest[size:size+2]) != "\r\n":
		return false, protocolError("bulk string is longer than its declared length")
	default:
		p.partial.args, p.partial.bytes = append(p.partial.args, rest[:size:size]), total
		p.buf = rest[size+2:]
	}
	p.missing--
	return true, nil
}

// header parses a line of a type byte and a number. rest is nil if the line is incomplete or invalid.
func header(buf []byte, lowest, highest int64, invalid protocolError) (n int, rest []byte, err error) {
	end := bytes.Index(buf[:min(len(buf), maxHeaderBytes)], []byte("\r\n"))
	if end < 0 && len(buf) < maxHeaderBytes {
		return 0, nil, nil
	}
	if end < 0 {
		return 0, nil, invalid
	}
	number, ok := parseInteger(buf[1:end])
	if !ok || number < lowest || number > highest {
		return 0, nil, invalid
	}
	return int(number), buf[end+2:], nil
}

// inline consumes a command that is typed as a line of words. A blank line is no command.
func (p *parser) inline() (progress bool, err error) {
	end := bytes.IndexByte(p.buf[:min(len(p.buf), maxInlineBytes)], '\n')
	if end < 0 && len(p.buf) < maxInlineBytes {
		return false, nil
	}
	if end < 0 {
		return false, protocolError("too big inline request")
	}
	line := p.buf[:end+1]
	p.buf = p.buf[end+1:]
	args, ok := splitInline(line)
	if !ok {
		return false, protocolError("unbalanced quotes in request")
	}
	if len(args) > 0 {
		p.partial = request{args: args, bytes: len(line) + len(args)*argumentOverheadBytes}
	}
	return true, nil
}

func parseInteger(text []byte) (n int64, ok bool) { return numbers.ParseInteger(text) }
