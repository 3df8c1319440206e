package rowfile

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
)

// dialectsOf returns the dialects that the options leave open, the most common first.
func dialectsOf(separator rune, opts *Options) []dialect {
	rfc := dialect{separator: []byte(string(separator)), quote: byte(cmp.Or(opts.Quote, '"'))}
	spark := dialect{separator: rfc.separator, quote: rfc.quote, backslash: true}
	unquoted := dialect{separator: rfc.separator, backslash: opts.Escape == Backslash}
	all := []dialect{rfc, spark}
	switch {
	case opts.Quote == NoQuote:
		return []dialect{unquoted}
	case opts.Escape == Backslash:
		return []dialect{spark}
	case opts.Escape == NoEscape:
		all = all[:1]
	}
	if opts.Quote == 0 && (separator == '\t' || separator == '\x01') {
		all = append(all, unquoted)
	}
	return all
}

// severity says what happens if a file ends and has not settled a disagreement between two dialects.
type severity int

const (
	agreed  severity = iota
	trivial          // "" is an empty field: nothing happens
	suspect          // quotes around a field that needs none: a warning
	serious          // the rows or their bytes differ: an error
)

// candidate is a dialect that fits the rows so far.
type candidate struct {
	dialect
	rec record // the current row in this dialect
	err error  // of scanning rec

	// The worst disagreement with a row that has been returned.
	doubt     severity
	doubtLine int64
	doubtText string
}

// detector scans rows while it finds out their dialect. A row that parses in some candidates rules
// out the others, and the first remaining candidate is used. If another one reads a row differently,
// the detector looks ahead for a row that decides. Failing that, it records a doubt, which is an
// error if that candidate wins later, and is reported at the end of the file if both remain.
type detector struct {
	candidates []*candidate
	guessed    bool // the options left a choice
	width      int  // fields in a row
	columns    [fieldCount]int
	spare      record
}

// next scans the row at the start of w, which is not empty, and returns the candidate that has it.
func (d *detector) next(w *window, line int64) (*candidate, error) {
	for looked := false; ; {
		compared, err := d.narrow(w.data, w.eof, w.full())
		first := d.candidates[0]
		switch {
		case err == errShort:
		case first.doubt != agreed:
			return nil, fmt.Errorf("line %d, %s, was read before later lines showed that the file has %s: %s",
				first.doubtLine, first.doubtText, first.dialect, first.remedy())
		case !compared || !d.hasNewDoubt():
			return first, nil
		case looked:
			return first, d.recordDoubts(line, w.data[:first.rec.size])
		}
		if err := w.fill(); err != nil {
			return nil, err
		}
		if err != errShort {
			d.lookAhead(w.data, w.eof)
			looked = true
		}
	}
}

// narrow scans a row and drops the candidates that it rules out. If compared is true, all remaining
// candidates hold a valid reading of the row; otherwise only the first holds the row.
func (d *detector) narrow(data []byte, eof, full bool) (compared bool, err error) {
	first := d.candidates[0]
	for _, c := range d.candidates {
		if c.err = c.scan(data, eof, &c.rec); c.err == errShort {
			if !full {
				return false, errShort
			}
			c.err, c.rec.size = errTooLong, len(data)
		}
		if c == first && d.allAgree(data[:c.rec.size]) {
			return false, nil
		}
	}
	var fitting [3]*candidate
	fit := fitting[:0]
	for _, c := range d.candidates {
		end := c.rec.size
		if c.quote == 0 && len(fit) > 0 {
			end = max(end, fit[0].rec.size)
		}
		if d.fits(c) && d.fitsLines(c, data[c.rec.size:end]) {
			fit = append(fit, c)
		}
	}
	if len(fit) > 0 { // otherwise the row is bad, and proves nothing
		d.candidates = append(d.candidates[:0], fit...)
	}
	return len(fit) > 0, nil
}

// allAgree reports whether the other candidates would read a row exactly as the first has.
func (d *detector) allAgree(row []byte) bool {
	first, last := d.candidates[0], d.candidates[len(d.candidates)-1]
	if first == last || bytes.IndexByte(row, first.quote) < 0 {
		return true
	}
	return last.quote != 0 && first.err == nil && !first.rec.escaped && bytes.IndexByte(row, '\\') < 0
}

func (d *detector) fits(c *candidate) bool {
	return c.err == nil && len(c.rec.cells) == d.width && !c.rec.loose && (c.quote != 0 || !looksQuoted(&c.rec))
}

// fitsLines reports whether the further lines of a quoted row are rows of their own without quoting.
func (d *detector) fitsLines(c *candidate, text []byte) bool {
	for line := range bytes.Lines(text) {
		if len(bytes.TrimSpace(line)) > 0 && (c.scan(line, true, &d.spare) != nil || len(d.spare.cells) != d.width) {
			return false
		}
	}
	return true
}

// looksQuoted reports whether an unquoted reading has a cell with escaped quotes between two quotes.
func looksQuoted(rec *record) bool {
	return slices.ContainsFunc(rec.cells, func(c cell) bool {
		n := len(c.text)
		if n < 4 || c.text[0] != '"' || c.text[n-1] != '"' {
			return false
		}
		return bytes.Contains(c.text[1:n-1], []byte(`""`)) || bytes.Contains(c.text[1:n-1], []byte(`\"`))
	})
}

// lookAhead drops each candidate that fails at a row in data which another one reads past. The
// candidates are followed separately, because their rows can end in different places.
func (d *detector) lookAhead(data []byte, eof bool) {
	quote, furthest := d.candidates[0].quote, 0
	failed := map[*candidate]int{} // the end of the row
	for _, c := range d.candidates {
		pos := 0
		for ; pos < len(data); pos += c.rec.size {
			if c.err = c.scan(data[pos:], eof, &c.rec); c.err == errShort {
				break
			}
			if !d.fits(c) && bytes.IndexByte(data[pos:pos+c.rec.size], quote) >= 0 {
				failed[c] = pos + c.rec.size
				break
			}
		}
		furthest = max(furthest, pos)
	}
	d.candidates = slices.DeleteFunc(d.candidates, func(c *candidate) bool {
		return failed[c] > 0 && failed[c] <= furthest
	})
}

// disagreement compares a candidate's reading of the current row with the first one's.
func (d *detector) disagreement(c *candidate) severity {
	first, worst := d.candidates[0], agreed
	if c.rec.size != first.rec.size {
		return serious
	}
	for _, i := range d.columns {
		switch {
		case i < 0 || bytes.Equal(c.rec.cells[i].text, first.rec.cells[i].text):
		case c.quote != 0:
			return serious
		case len(first.rec.cells[i].text) > 0:
			worst = suspect
		default:
			worst = max(worst, trivial)
		}
	}
	return worst
}

func (d *detector) hasNewDoubt() bool {
	return slices.ContainsFunc(d.candidates[1:], func(c *candidate) bool { return d.disagreement(c) > c.doubt })
}

// recordDoubts fails if quoted readings end in different places, after which rows cannot be compared.
func (d *detector) recordDoubts(line int64, text []byte) error {
	for _, c := range d.candidates[1:] {
		if doubt := d.disagreement(c); doubt > c.doubt {
			c.doubt = doubt
			c.doubtLine = line
			c.doubtText = excerpt(text, 60)
		}
		if c.quote != 0 && c.rec.size != len(text) {
			return c.ambiguity()
		}
	}
	return nil
}

// remedy names the option that selects the candidate.
func (c *candidate) remedy() string {
	if c.quote == 0 {
		return "use --quote none"
	}
	return "use --escape backslash"
}

// unsettled reports the doubts that remain.
func (d *detector) unsettled(in *input) error {
	for _, c := range d.candidates[1:] {
		switch c.doubt {
		case suspect:
			in.warn("quotes", `the quotes in line %d, %s, were removed: use --quote none to keep them, `+
				`or confirm with --quote '"'`, c.doubtLine, c.doubtText)
		case serious:
			return c.ambiguity()
		}
	}
	return nil
}

func (c *candidate) ambiguity() error {
	choice := "--escape backslash if a backslash inside quotes escapes the next character (Spark), " +
		"or --escape none if it is an ordinary character (pandas, DuckDB, Excel)"
	if c.quote == 0 {
		choice = `--quote '"' if it is one row with a quoted line break, or --quote none if each line is a row`
	}
	return fmt.Errorf("line %d, %s, is ambiguous: use %s", c.doubtLine, c.doubtText, choice)
}

// excerpt quotes the start of a row for a message, with backslashes as they are where that is possible.
func excerpt(text []byte, length int) string {
	text = bytes.TrimRight(text, "\r\n")
	if len(text) > length {
		return fmt.Sprintf("%#.*q...", length, text[:min(len(text), 4*length)])
	}
	return fmt.Sprintf("%#q", text)
}
