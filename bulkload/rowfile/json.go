package rowfile

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/bulkload/set"
)

// jsonReader reads one JSON object per line.
type jsonReader struct {
	io.Closer
	from  *bufio.Reader
	names [fieldCount]string
	named [fieldCount]bool // by the options: then it must not be missing
	at    int64
	long  []byte // a line that is longer than the reader's buffer
}

func newJSONReader(f io.Closer, text *bufio.Reader, opts Options) (*jsonReader, error) {
	start, err := text.Peek(1)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if bytes.HasPrefix(start, []byte("[")) {
		return nil, errors.New("the file is one JSON array: want one object per line (jq -c '.[]' converts it)")
	}
	r := &jsonReader{Closer: f, from: text, names: Fields}
	for field, c := range opts.Columns {
		if c.Name != "" {
			r.names[field], r.named[field] = c.Name, true
		}
	}
	return r, nil
}

func (r *jsonReader) line() int64 { return r.at }

// nextLine returns a line without its end; the last one may have none.
func (r *jsonReader) nextLine() ([]byte, error) {
	r.at++
	line, err := r.from.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		r.long = r.long[:0]
		for err == bufio.ErrBufferFull {
			if r.long = append(r.long, line...); len(r.long) > 2*set.MaxRowBytes {
				return nil, fmt.Errorf("line %d has more than %d bytes: want one object per line", r.at, 2*set.MaxRowBytes)
			}
			line, err = r.from.ReadSlice('\n')
		}
		r.long = append(r.long, line...)
		line = r.long
	}
	if err == io.EOF && len(line) > 0 {
		err = nil
	}
	return bytes.TrimSpace(line), err
}

func (r *jsonReader) read(got *fields) error {
	for {
		line, err := r.nextLine()
		if err != nil {
			return err
		}
		if len(line) == 0 {
			continue
		}
		if err := r.object(line, got); err != nil {
			return &BadRow{Line: r.at, Reason: err.Error(), Text: fmt.Sprintf("%.200q", line)}
		}
		return nil
	}
}

func (r *jsonReader) object(line []byte, got *fields) error {
	if !utf8.Valid(line) {
		return errors.New("it is not UTF-8")
	}
	var object map[string]json.RawMessage
	if err := json.Unmarshal(line, &object); err != nil {
		return fmt.Errorf("it is not a JSON object: %w", err)
	}
	for field, name := range r.names {
		raw, ok := object[name]
		if !ok && (r.named[field] || Field(field) == HashKey || Field(field) == Value) {
			return fmt.Errorf("it has no %q", name)
		}
		text, err := textOf(raw)
		if err != nil {
			return fmt.Errorf("%q: %w", name, err)
		}
		got.text[field], got.present[field] = text, text != nil
	}
	return nil
}

// textOf is a JSON string's text, and any other value as it is written. nil for null.
func textOf(raw json.RawMessage) ([]byte, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return nil, nil
	}
	if raw[0] != '"' {
		return raw, nil
	}
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw[1 : len(raw)-1], nil
	}
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return nil, err
	}
	if strings.ContainsRune(text, utf8.RuneError) && !bytes.ContainsRune(raw, utf8.RuneError) && !bytes.Contains(bytes.ToLower(raw), []byte(`\ufffd`)) {
		return nil, errors.New("it has an unpaired UTF-16 surrogate, which is not a character")
	}
	return []byte(text), nil
}
