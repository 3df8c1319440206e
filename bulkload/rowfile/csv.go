package rowfile

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
)

// nullMarker is how PostgreSQL, MySQL and Hive write a null.
const nullMarker = `\N`

// csvReader reads CSV and TSV.
type csvReader struct {
	in       *input
	text     *window
	header   *header // nil for an empty file
	detector detector
	at, next int64 // the lines of the last and the next row

	// escapeLine is the first line with \t or the like in an unquoted field. watchEscapes ends once a
	// backslash turns out to be an ordinary character.
	watchEscapes bool
	escapeLine   int64
}

func newCSVReader(in *input, text *window) (*csvReader, error) {
	r := &csvReader{in: in, text: text, next: 1}
	h, err := r.readHeader()
	if err == io.EOF {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	in.useColumns(h.names, h.columns)
	r.header, r.detector = h, detector{guessed: h.guessed, width: len(h.names), columns: h.columns}
	for _, d := range h.dialects {
		r.detector.candidates = append(r.detector.candidates, &candidate{dialect: d})
	}
	d, opts := h.dialects[0], in.opts
	r.watchEscapes = d.separator[0] < ' ' && opts.Escape != NoEscape && opts.Quote <= 0 && (d.quote != 0 || !d.backslash)
	return r, nil
}

func (r *csvReader) line() int64 { return r.at }

func (r *csvReader) dialect() string {
	if r.header == nil {
		return ""
	}
	return r.detector.candidates[0].String()
}

func (r *csvReader) consume(n int) {
	r.next += int64(bytes.Count(r.text.data[:n], []byte("\n")))
	r.text.data = r.text.data[n:]
}

// skipEmptyLines advances to a line with text, or returns io.EOF.
func (r *csvReader) skipEmptyLines() error {
	for {
		switch data := r.text.data; {
		case len(data) < 2*len(byteOrderMark) && !r.text.eof:
			if err := r.text.fill(); err != nil {
				return err
			}
		case len(data) == 0, string(data) == "\r":
			return io.EOF
		case data[0] == '\n':
			r.consume(1)
		case data[0] == '\r' && data[1] == '\n':
			r.consume(2)
		case r.in.opts.NoHeader || !bytes.HasPrefix(data, []byte(byteOrderMark+`"`)):
			return nil
		default: // the quoted header of a concatenated file
			r.consume(len(byteOrderMark))
		}
	}
}

func (r *csvReader) read(got *fields) error {
	for {
		if err := r.skipEmptyLines(); err != nil {
			return err
		}
		r.at = r.next
		c, err := r.detector.next(r.text, r.at)
		if err != nil {
			return err
		}
		raw := r.text.data[:c.rec.size]
		r.consume(len(raw))
		if c.err != nil {
			return r.malformed(c, raw)
		}
		if skip, err := r.isNoRow(&c.rec); err != nil {
			return err
		} else if skip {
			continue
		}
		if len(c.rec.cells) != r.detector.width {
			return &BadRow{Line: r.at, Text: excerpt(raw, 200),
				Reason: fmt.Sprintf("it has %d columns, and the first line has %d", len(c.rec.cells), r.detector.width)}
		}
		if c.quote == 0 && r.detector.guessed && looksQuoted(&c.rec) {
			return fmt.Errorf(`line %d has a quoted field, but other lines have quotes as ordinary characters: `+
				`use --quote '"' or --quote none`, r.at)
		}
		return r.take(c, got)
	}
}

// isNoRow recognizes the empty rows of spreadsheets, and repeated headers.
func (r *csvReader) isNoRow(rec *record) (bool, error) {
	short, keyless := len(rec.cells) != r.detector.width, r.header.columns[HashKey] < 0
	if !slices.ContainsFunc(rec.cells, func(c cell) bool {
		return len(c.text) > 0 && (!short || len(bytes.TrimSpace(c.text)) > 0) || keyless && c.literal
	}) {
		return true, nil
	}
	opts := r.in.opts
	if opts.NoHeader {
		i := r.header.columns[HashKey]
		if r.at == 1 && !short && i >= 0 && plainName(string(rec.cells[i].text)) == "hashkey" {
			r.in.warn("header", "line 1 looks like a header, and was loaded as a row: "+
				"omit --no-header, or use --skip-lines 1")
		}
		return false, nil
	}
	if opts.RepeatedHeader == KeepHeader {
		return false, nil
	}
	repeated, inOrder := r.header.repeatedIn(rec)
	if repeated && !inOrder {
		return false, fmt.Errorf("line %d is a header with the columns in another order: "+
			"pass the concatenated files separately, or use --repeated-header keep if it is a row", r.at)
	}
	if repeated && opts.RepeatedHeader == "" {
		r.in.warn("repeated header", "line %d repeats the header, and such lines were skipped: "+
			"confirm with --repeated-header skip, or load them with --repeated-header keep", r.at)
	}
	return repeated, nil
}

// take moves the wanted cells into got.
func (r *csvReader) take(c *candidate, got *fields) error {
	opts := r.in.opts
	for field, i := range r.header.columns {
		got.given[field], got.present[field] = i >= 0, i >= 0
		if i < 0 {
			continue
		}
		cell := c.rec.cells[i]
		got.text[field] = cell.text
		if opts.Spaces == Trim {
			got.text[field] = bytes.TrimSpace(cell.text)
		}
		switch text := got.text[field]; {
		case cell.literal:
		case opts.Nulls != nil:
			got.present[field] = !slices.ContainsFunc(opts.Nulls, func(null string) bool { return null == string(text) })
		case string(text) != nullMarker:
		case Field(field) >= TTL || c.quote == 0 && c.backslash:
			got.present[field] = false
		default:
			return fmt.Errorf(`line %d is ambiguous: use --null '\N' if its %s \N is a null, or --null none if it is text`,
				r.at, Fields[field])
		}
		if r.watchEscapes && got.present[field] && !cell.literal {
			r.lookForEscapes(cell.text)
		}
	}
	return nil
}

func (r *csvReader) lookForEscapes(text []byte) {
	for {
		var found bool
		if _, text, found = bytes.Cut(text, []byte(`\`)); !found {
			return
		}
		if len(text) == 0 || strings.IndexByte(`\tnr`, text[0]) < 0 {
			r.watchEscapes, r.escapeLine = false, 0
			return
		}
		text = text[1:]
		if r.escapeLine == 0 {
			r.escapeLine = r.at
		}
	}
}

// malformed describes a syntax error. A quote that spans lines may have hidden any number of rows.
func (r *csvReader) malformed(c *candidate, raw []byte) error {
	remedy := "double the quotes inside a quoted field, or use --quote none if quotes are ordinary characters"
	switch {
	case c.backslash:
		remedy = `write a quote as \" inside a quoted field, or use --escape none if quotes are doubled`
	case bytes.Contains(raw, []byte{'\\', c.quote}):
		remedy = "use --escape backslash if a backslash escapes a quote"
	}
	lines := int64(bytes.Count(bytes.TrimSuffix(raw, []byte("\n")), []byte("\n")))
	switch {
	case c.err == errTooLong && (lines == 0 || c.quote == 0):
		return fmt.Errorf("line %d: %w", r.at, c.err)
	case c.err == errTooLong:
		return fmt.Errorf("line %d: a quote is not closed within %d MiB: close it, %s", r.at, maxRecordBytes>>20, remedy)
	case lines > 0:
		return fmt.Errorf("line %d: a quoted field starts here and is malformed in line %d: %w: close the quote, %s",
			r.at, r.at+lines, c.err, remedy)
	}
	return &BadRow{Line: r.at, Reason: c.err.Error() + ": " + remedy, Text: excerpt(raw, 200)}
}

func (r *csvReader) unsettled() error {
	if r.header == nil {
		return nil
	}
	if r.escapeLine > 0 {
		r.in.warn("escapes", `line %d has \t, \n, \r or \\, which was loaded as written: use --quote none `+
			`--escape backslash if these are escapes (PostgreSQL, MySQL, Hive), or confirm with --escape none`,
			r.escapeLine)
	}
	return r.detector.unsettled(r.in)
}
