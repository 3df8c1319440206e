package rowfile

import (
	"bytes"
	"errors"
	"fmt"
)

// Results of scanning a record. Only errShort leaves the record's size unset.
var (
	errShort     = errors.New("the record continues after the buffered text")
	errTooLong   = fmt.Errorf("the row is longer than %d MiB", maxRecordBytes>>20)
	errBareQuote = errors.New("a field that is not quoted contains a quote")
	errStray     = errors.New("text follows the closing quote of a field")
	errUnclosed  = errors.New("a quote is never closed")
)

// maxFields bounds the fields that a record stores, and so the width of a file.
const maxFields = 1 << 18

// dialect is one set of rules for splitting text into fields. Package encoding/csv knows only
// RFC 4180, does not bound a record, and drops carriage returns inside quotes.
type dialect struct {
	separator []byte
	quote     byte // 0: fields are never quoted
	// backslash means \" and \\ inside quotes, as Spark writes them. If fields are never quoted, it
	// means \t, \n and so on, as PostgreSQL, MySQL and Hive write them.
	backslash bool
}

func (d dialect) String() string {
	rules := "quotes are doubled"
	switch {
	case d.quote == 0 && d.backslash:
		rules = "no quoting, backslash escapes"
	case d.quote == 0:
		rules = "no quoting"
	case d.backslash:
		rules = "backslash escapes inside quotes"
	}
	return fmt.Sprintf("separator %q, %s", d.separator, rules)
}

type cell struct {
	text    []byte
	literal bool // quoted or escaped, and so never a null marker
}

// record is one row of text. Its cells alias that text or buf.
type record struct {
	cells   []cell
	size    int  // bytes, with the line end; after a syntax error, up to the end of that line
	escaped bool // a quoted field has an escape
	loose   bool // a backslash inside quotes escapes nothing
	buf     []byte
}

func (r *record) add(text []byte, literal bool) {
	if len(r.cells) <= maxFields {
		r.cells = append(r.cells, cell{text, literal})
	}
}

func (r *record) strings() []string {
	all := make([]string, len(r.cells))
	for i, c := range r.cells {
		all[i] = string(c.text)
	}
	return all
}

// lineEnd finds the end of the line at data[from:], without and with its terminator.
func lineEnd(data []byte, from int, eof bool) (end, next int, err error) {
	end, next = len(data), len(data)
	if i := bytes.IndexByte(data[from:], '\n'); i >= 0 {
		end, next = from+i, from+i+1
	} else if !eof {
		return 0, 0, errShort
	}
	if end > from && data[end-1] == '\r' {
		end--
	}
	return end, next, nil
}

// scan reads the record at the start of data. eof says that no text follows data.
func (d dialect) scan(data []byte, eof bool, rec *record) error {
	rec.cells = rec.cells[:0]
	rec.buf = rec.buf[:0]
	rec.escaped = false
	rec.loose = false
	end, next, err := lineEnd(data, 0, eof)
	rec.size = next
	if err != nil {
		return err
	}
	if d.quote == 0 && d.backslash && bytes.IndexByte(data[:end], '\\') >= 0 {
		return d.scanEscaped(data, eof, rec)
	}
	quotes := d.quote != 0 && bytes.IndexByte(data[:end], d.quote) >= 0
	for pos := 0; ; pos += len(d.separator) {
		if quotes && pos < end && data[pos] == d.quote {
			if pos, err = d.scanQuoted(data, pos+1, eof, rec); err == nil && pos > end {
				end, rec.size, err = lineEnd(data, pos, eof)
			}
			if err != nil || pos == end {
				return err
			}
			if !bytes.HasPrefix(data[pos:end], d.separator) {
				return errStray
			}
			continue
		}
		text, _, more := bytes.Cut(data[pos:end], d.separator)
		if quotes && bytes.IndexByte(text, d.quote) >= 0 {
			return errBareQuote
		}
		rec.add(text, false)
		if !more {
			return nil
		}
		pos += len(text)
	}
}

// scanQuoted adds the cell that starts at data[pos], and returns the position after its closing quote.
func (d dialect) scanQuoted(data []byte, pos int, eof bool, rec *record) (int, error) {
	start := len(rec.buf)
	copied := pos
	quote := -1
	for {
		if quote < pos {
			if quote = pos + bytes.IndexByte(data[pos:], d.quote); quote < pos && eof {
				rec.size = len(data)
				return 0, errUnclosed
			}
		}
		if quote < pos || quote+1 == len(data) && !eof {
			return 0, errShort
		}
		escape := -1
		if d.backslash {
			if i := bytes.IndexByte(data[pos:quote], '\\'); i >= 0 {
				escape = pos + i
			}
		} else if quote+1 < len(data) && data[quote+1] == d.quote {
			escape = quote
		}
		switch {
		case escape < 0 && len(rec.buf) == start:
			rec.add(data[copied:quote], true)
			return quote + 1, nil
		case escape < 0:
			rec.buf = append(rec.buf, data[copied:quote]...)
			rec.add(rec.buf[start:], true)
			return quote + 1, nil
		case data[escape+1] == d.quote || data[escape+1] == '\\':
			rec.buf = append(append(rec.buf, data[copied:escape]...), data[escape+1])
			pos = escape + 2
			copied = escape + 2
			rec.escaped = true
		default: // Spark's reader keeps such a backslash too
			pos, rec.loose = escape+1, true
		}
	}
}

// controls are the escapes of unquoted text that do not stand for the character after the backslash.
var controls = map[byte]byte{'0': 0, 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v', 'Z': 0x1a}

// scanEscaped reads a record without quoting, in which a backslash can also escape a separator or line feed.
func (d dialect) scanEscaped(data []byte, eof bool, rec *record) error {
	from, start := 0, 0 // of the cell, in data and in rec.buf
	finish := func(end int) {
		if raw := data[from:end]; string(raw) == nullMarker || bytes.IndexByte(raw, '\\') < 0 {
			rec.add(raw, false)
		} else {
			rec.add(rec.buf[start:], true)
		}
		from, start = end+len(d.separator), len(rec.buf)
	}
	for pos := 0; pos < len(data); pos++ {
		switch c := data[pos]; {
		case c == '\\' && pos+1 < len(data):
			pos++
			control, ok := controls[data[pos]]
			if !ok {
				control = data[pos]
			}
			rec.buf = append(rec.buf, control)
		case c == '\n', c == '\r' && pos+1 < len(data) && data[pos+1] == '\n':
			finish(pos)
			rec.size = pos + bytes.IndexByte(data[pos:], '\n') + 1
			return nil
		case c == d.separator[0] && bytes.HasPrefix(data[pos:], d.separator):
			finish(pos)
			pos += len(d.separator) - 1
		default:
			rec.buf = append(rec.buf, c)
		}
	}
	if !eof {
		return errShort
	}
	finish(len(data))
	rec.size = len(data)
	return nil
}
