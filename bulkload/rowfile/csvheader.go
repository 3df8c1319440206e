package rowfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// maxTitleLines is how many lines above a header are skipped without Options.SkipLines.
const maxTitleLines = 100

var errCarriageReturns = errors.New("its lines end with carriage returns alone: " +
	`save it with line feeds (tr '\r' '\n' converts it)`)

// header is a line that has the wanted columns.
type header struct {
	names    []string
	size     int // bytes; 0 if the line is a row
	columns  [fieldCount]int
	dialects []dialect // those that give these names
	guessed  bool
}

// readHeader consumes everything above the first row. It returns io.EOF for a file without lines.
func (r *csvReader) readHeader() (*header, error) {
	for r.next <= int64(r.in.opts.SkipLines) {
		if _, err := r.text.line(r.next); err != nil {
			return nil, fmt.Errorf("skip %d lines: %w", r.in.opts.SkipLines, noEOF(err))
		}
		r.next++
	}
	if err := r.skipEmptyLines(); err != nil {
		return nil, err
	}
	if err := r.text.fill(); err != nil {
		return nil, err
	}
	separators := r.separators()
	if err := r.skipEmptyLines(); err != nil {
		return nil, err
	}
	for r.in.opts.NoHeader && !r.text.eof && !r.text.full() && bytes.IndexByte(r.text.data, '\n') < 0 {
		if err := r.text.fill(); err != nil { // a row may be longer than a header
			return nil, err
		}
	}
	if line, _, _ := bytes.Cut(r.text.data, []byte("\n")); hasLoneCarriageReturn(line) &&
		(!r.in.opts.NoHeader || len(line) == len(r.text.data)) {
		return nil, errCarriageReturns
	}
	h, err := r.headerAt(r.text.data, separators)
	var missing missingColumnError
	if err != nil && !r.in.opts.NoHeader && (errors.As(err, &missing) || errors.Is(err, errNotCSV)) {
		if below, belowErr := r.headerBelowTitle(separators); belowErr != io.EOF {
			h, err = below, belowErr
		}
	}
	if err != nil {
		return nil, withFormatHint(err, r.text.data)
	}
	r.consume(h.size)
	return h, nil
}

// hasLoneCarriageReturn looks for one outside quotes, before the end of a line.
func hasLoneCarriageReturn(line []byte) bool {
	quoted := false
	for _, c := range bytes.TrimRight(line, "\r") {
		if quoted = quoted != (c == '"'); c == '\r' && !quoted {
			return true
		}
	}
	return false
}

// separators returns those to try, and consumes the line "sep=;" that spreadsheets write.
func (r *csvReader) separators() []rune {
	all := []rune{',', ';', '\t', '|', '\x01'}
	if r.in.Format == "tsv" {
		all = []rune{'\t', ',', ';', '|'}
		if r.in.opts.NoHeader {
			all = all[:1]
		}
	}
	line, _, ok := bytes.Cut(r.text.data, []byte("\n"))
	if mark, isMark := bytes.CutPrefix(bytes.Trim(line, "\r\""), []byte("sep=")); ok && isMark && len(mark) == 1 {
		all = []rune{rune(mark[0])}
		r.consume(len(line) + 1)
	}
	if r.in.opts.Separator != 0 {
		return []rune{r.in.opts.Separator}
	}
	return all
}

var errNotCSV = errors.New("the first line is not CSV")

// headerAt reads the line at the start of data with the first separator that gives the wanted columns.
func (r *csvReader) headerAt(data []byte, separators []rune) (*header, error) {
	var best error
	widest := -1
	for i, separator := range separators {
		h, err := r.headerWith(data, separator)
		if err == nil {
			r.warnOfOtherSeparator(data, separator, separators[i+1:])
			return h, nil
		}
		if len(h.names) > widest { // the error for the most likely separator
			best, widest = err, len(h.names)
		}
	}
	return nil, best
}

// warnOfOtherSeparator covers files without a header, whose first row can have several separators.
func (r *csvReader) warnOfOtherSeparator(data []byte, chosen rune, others []rune) {
	if !r.in.opts.NoHeader {
		return
	}
	for _, other := range others {
		if h, err := r.headerWith(data, other); err == nil && len(h.names) > 1 {
			r.in.warn("separator", "rows were split at %q, but the first also has %q: choose with --separator",
				chosen, other)
		}
	}
}

// headerWith returns a header also with an error, which then has only the names, if any.
func (r *csvReader) headerWith(data []byte, separator rune) (*header, error) {
	opts, h := r.in.opts, &header{}
	all := dialectsOf(separator, opts)
	var rec record
	var syntax error
	for _, d := range all {
		if err := d.scan(data, r.text.eof, &rec); err != nil {
			if syntax == nil {
				syntax = err
			}
			continue
		}
		if h.names == nil {
			h.names, h.size = rec.strings(), rec.size
		}
		if slices.Equal(h.names, rec.strings()) {
			h.dialects = append(h.dialects, d)
		}
	}
	if len(h.names) > maxFields {
		return h, fmt.Errorf("the first line has more than %d columns", maxFields)
	}
	if h.names == nil {
		if syntax == errShort {
			syntax = fmt.Errorf("it does not end within %d KiB", len(data)>>10)
		}
		return h, fmt.Errorf("%w: %w", errNotCSV, syntax)
	}
	h.guessed = len(all) > 1
	if opts.NoHeader {
		h.size, h.dialects = 0, all
		for i := range h.names {
			h.names[i] = strconv.Itoa(i + 1)
		}
	}
	var err error
	h.columns, err = r.in.findColumns(h.names)
	return h, err
}

// headerBelowTitle looks for the header in the next lines, and consumes those above it. It returns
// io.EOF if there is none.
func (r *csvReader) headerBelowTitle(separators []rune) (*header, error) {
	data := r.text.data
	for range maxTitleLines {
		var more bool
		if _, data, more = bytes.Cut(data, []byte("\n")); !more {
			break
		}
		h, err := r.headerAt(data, separators)
		if err != nil {
			continue
		}
		title := r.text.data[:len(r.text.data)-len(data)]
		line := r.next + int64(bytes.Count(title, []byte("\n")))
		if h.hasRow(title) {
			return nil, fmt.Errorf("the header is in line %d, below lines that could be rows: "+
				"move it to the top, or drop them with --skip-lines %d", line, line-1)
		}
		if len(bytes.Trim(title, " \r\n\""+string(h.dialects[0].separator))) > 0 {
			r.in.warn("title", "the header is in line %d, and the text above it was skipped: confirm with --skip-lines %d",
				line, line-1)
		}
		r.consume(len(title))
		return h, nil
	}
	return nil, io.EOF
}

// hasRow reports whether a line of text has the header's width and more than one field with content.
func (h *header) hasRow(text []byte) bool {
	var rec record
	for line := range bytes.Lines(text) {
		if h.dialects[0].scan(line, true, &rec) != nil || len(rec.cells) != len(h.names) {
			continue
		}
		filled := slices.DeleteFunc(rec.strings(), func(s string) bool { return strings.TrimSpace(s) == "" })
		if len(filled) >= min(2, len(h.names)) {
			return true
		}
	}
	return false
}

// repeatedIn reports whether a row consists of the header's names, and whether they are in its order.
// Concatenated files have such rows.
func (h *header) repeatedIn(rec *record) (repeated, inOrder bool) {
	inOrder = len(rec.cells) == len(h.names)
	for i, c := range rec.cells {
		text := bytes.TrimPrefix(c.text, []byte(byteOrderMark))
		same := func(name string) bool { return len(name) == len(text) && strings.EqualFold(name, string(text)) }
		if i < len(h.names) && same(h.names[i]) {
			continue
		}
		inOrder = false
		if !slices.ContainsFunc(h.names, same) {
			return false, false
		}
	}
	if inOrder {
		return true, true
	}
	names := rec.strings()
	slices.Sort(names)
	return len(slices.Compact(names)) == len(h.names), false
}
