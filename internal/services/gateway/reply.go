package gateway

import (
	"strconv"

	"github.com/tidwall/redcon"
)

// reply encodes the answer to one command, in the protocol version of its connection.
type reply struct {
	buf   []byte
	resp3 bool
}

func (r *reply) ok()                { r.buf = redcon.AppendOK(r.buf) }
func (r *reply) status(text string) { r.buf = redcon.AppendString(r.buf, text) }
func (r *reply) error(text string)  { r.buf = redcon.AppendError(r.buf, text) }
func (r *reply) integer(n int64)    { r.buf = redcon.AppendInt(r.buf, n) }
func (r *reply) bulk(b []byte)      { r.buf = redcon.AppendBulk(r.buf, b) }
func (r *reply) text(text string)   { r.buf = redcon.AppendBulkString(r.buf, text) }
func (r *reply) array(n int)        { r.buf = redcon.AppendArray(r.buf, n) }

// flag is the integer 1 or 0.
func (r *reply) flag(yes bool) {
	if yes {
		r.integer(1)
	} else {
		r.integer(0)
	}
}

// value is a bulk string, or null for nil.
func (r *reply) value(b []byte) {
	if b == nil {
		r.null()
	} else {
		r.bulk(b)
	}
}

// The following types differ in RESP3, which redcon does not encode.

func (r *reply) null()      { r.either("$-1\r\n", "_\r\n") }
func (r *reply) nullArray() { r.either("*-1\r\n", "_\r\n") }

// pairs begins a map of n keys and values.
func (r *reply) pairs(n int) {
	r.either("*"+strconv.Itoa(2*n)+"\r\n", "%"+strconv.Itoa(n)+"\r\n")
}

func (r *reply) double(f float64) {
	text := strconv.FormatFloat(f, 'f', -1, 64)
	if r.resp3 {
		r.buf = append(r.buf, ","+text+"\r\n"...)
	} else {
		r.text(text)
	}
}

// verbatim is text that a client shows as it is.
func (r *reply) verbatim(text string) {
	if r.resp3 {
		r.buf = append(r.buf, "="+strconv.Itoa(len(text)+len("txt:"))+"\r\ntxt:"+text+"\r\n"...)
	} else {
		r.text(text)
	}
}

func (r *reply) either(resp2, resp3 string) {
	if r.resp3 {
		r.buf = append(r.buf, resp3...)
	} else {
		r.buf = append(r.buf, resp2...)
	}
}
