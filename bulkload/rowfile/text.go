package rowfile

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// peekBytes is how far a file's beginning is looked at: a header line must end within.
const peekBytes = 256 << 10

// counted tells of what is read of a file.
type counted struct {
	File
	told func(int64)
}

func (c counted) Read(p []byte) (int, error) {
	n, err := c.File.Read(p)
	if c.told != nil {
		c.told(int64(n))
	}
	return n, err
}

func openText(name, format string, opts Options) (reader, error) {
	f, err := opts.Open(name)
	if err != nil {
		return nil, err
	}
	r, err := newTextReader(counted{f, opts.Read}, strings.HasSuffix(strings.ToLower(name), ".gz"), format, opts)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}

func newTextReader(f io.ReadCloser, compressed bool, format string, opts Options) (reader, error) {
	var from io.Reader = f
	if compressed {
		z, err := gzip.NewReader(bufio.NewReaderSize(f, 256<<10))
		if err != nil {
			return nil, err
		}
		from = z
	}
	text, err := decoded(bufio.NewReaderSize(from, peekBytes))
	if err != nil {
		return nil, err
	}
	if format == "jsonl" || format == "ndjson" {
		return newJSONReader(f, text, opts)
	}
	if format == "tsv" && opts.Separator == 0 {
		opts.Separator = '\t'
	}
	return newCSVReader(f, text, opts)
}

// decoded follows a byte-order mark, and takes it away.
func decoded(from *bufio.Reader) (*bufio.Reader, error) {
	start, err := from.Peek(4)
	if err != nil && err != io.EOF {
		return nil, err
	}
	switch {
	case bytes.HasPrefix(start, []byte("\xef\xbb\xbf")):
		_, err := from.Discard(3)
		return from, err
	case bytes.HasPrefix(start, []byte("\xff\xfe")), bytes.HasPrefix(start, []byte("\xfe\xff")):
		utf16 := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder()
		return bufio.NewReaderSize(transform.NewReader(from, utf16), peekBytes), nil
	case bytes.IndexByte(start, 0) >= 0:
		return nil, errors.New("it is not text, or is UTF-16 without a byte-order mark: save it as UTF-8")
	}
	return from, nil
}

// csvReader reads CSV by RFC 4180, with any separator.
type csvReader struct {
	io.Closer
	csv     *csv.Reader
	raw     bytes.Buffer    // what csv has taken in and not made records of
	columns [fieldCount]int // -1: there is none
	trim    bool
	at      int64
	skipped int64 // lines before the first that csv has seen
}

func newCSVReader(f io.Closer, text *bufio.Reader, opts Options) (*csvReader, error) {
	r := &csvReader{Closer: f, trim: opts.Spaces == Trim}
	start, err := text.Peek(peekBytes)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if separator, length := excelSeparator(start); separator != 0 {
		if opts.Separator == 0 {
			opts.Separator = separator
		}
		r.skipped = 1
		start = start[length:]
		if _, err := text.Discard(length); err != nil {
			return nil, err
		}
	}
	header, separator, err := headerOf(start, opts)
	if err != nil {
		return nil, err
	}
	if r.columns, err = findColumns(header, opts); err != nil {
		return nil, err
	}
	r.csv = csv.NewReader(io.TeeReader(text, &r.raw))
	r.csv.Comma, r.csv.ReuseRecord = separator, true
	if !opts.NoHeader && len(header) > 0 {
		_, err = r.record()
	}
	return r, err
}

// excelSeparator reads the line "sep=;" that spreadsheets write and understand.
func excelSeparator(start []byte) (separator rune, length int) {
	line, _, ok := bytes.Cut(start, []byte("\n"))
	mark, isMark := strings.CutPrefix(strings.Trim(string(line), "\r\""), "sep=")
	if !ok || !isMark || len(mark) != 1 {
		return 0, 0
	}
	return rune(mark[0]), len(line) + 1
}

// headerOf reads the first line, with the separator by which it has the wanted columns.
func headerOf(start []byte, opts Options) (header []string, separator rune, err error) {
	if line, _, ok := bytes.Cut(start, []byte("\r")); ok && !bytes.Contains(start, []byte("\n")) && len(line)+1 < len(start) {
		return nil, 0, errors.New("its lines end with carriage returns alone: save it with line feeds (tr '\\r' '\\n' converts it)")
	}
	separators := []rune{',', ';', '\t', '|'}
	if opts.Separator != 0 {
		separators = []rune{opts.Separator}
	}
	for _, s := range separators {
		r := csv.NewReader(bytes.NewReader(start))
		r.Comma = s
		names, readErr := r.Read()
		if readErr == io.EOF { // an empty file has no rows
			return nil, s, nil
		}
		if readErr != nil {
			err = readErr
			continue
		}
		if opts.NoHeader {
			names = numbered(len(names))
		}
		if header == nil {
			header, separator = names, s
		}
		if _, err := findColumns(names, opts); err == nil {
			return names, s, nil
		}
	}
	if header == nil {
		return nil, 0, fmt.Errorf("the first line is not CSV: %w", err)
	}
	return header, separator, nil
}

func numbered(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = strconv.Itoa(i + 1)
	}
	return names
}

// findColumns finds each field in a header: -1 where a field that may be missing is.
func findColumns(header []string, opts Options) (columns [fieldCount]int, err error) {
	for field, c := range opts.Columns {
		columns[field] = -1
		name := c.Name
		if name == "" {
			name = Fields[field]
		}
		for i, column := range header {
			if plainName(column) != plainName(name) {
				continue
			}
			if strings.TrimSpace(column) != column && opts.Spaces == "" {
				return columns, fmt.Errorf("column %q has spaces around its name, and its values may too: use --spaces trim or --spaces keep", column)
			}
			if columns[field] >= 0 {
				return columns, fmt.Errorf("two columns are called %q: rename one", name)
			}
			columns[field] = i
		}
		needed := c.Name != "" || Field(field) == HashKey || Field(field) == Value
		if columns[field] < 0 && needed && len(header) > 0 {
			return columns, noColumn(field, name, header, opts)
		}
	}
	return columns, nil
}

// plainName is a column's name without what spreadsheets and people change in it: Hash Key is hash_key.
func plainName(name string) string {
	return strings.Map(func(r rune) rune {
		if r == ' ' || r == '_' || r == '-' {
			return -1
		}
		return r
	}, strings.ToLower(strings.TrimSpace(name)))
}

func noColumn(field int, name string, header []string, opts Options) error {
	has := make([]string, min(len(header), 20))
	for i := range has {
		has[i] = fmt.Sprintf("%.40q", header[i])
	}
	if opts.NoHeader {
		return fmt.Errorf("it has columns 1 to %d: choose the %s with --column, as in --column %s=1", len(header), Fields[field], Fields[field])
	}
	return fmt.Errorf("it has no column %q for the %s: the first line has %s: choose one with --column %s=NAME, or use --no-header if that is a row",
		name, Fields[field], strings.Join(has, ", "), Fields[field])
}

func (r *csvReader) line() int64 { return r.at + r.skipped }

// record reads a record, with the line ends within its quotes as the file has them: package csv makes line feeds of all.
func (r *csvReader) record() ([]string, error) {
	from := r.csv.InputOffset()
	record, err := r.csv.Read()
	raw := r.raw.Next(int(r.csv.InputOffset() - from))
	if cr := bytes.IndexByte(raw, '\r'); err == nil && cr >= 0 && cr < len(raw)-len("\r\n") {
		restoreLineEnds(record, bytes.TrimLeft(raw, "\r\n")) // without the empty lines before it
	}
	return record, err
}

// restoreLineEnds puts in place of the line feeds of a record the line ends of its text, one after the other.
func restoreLineEnds(record []string, raw []byte) {
	for i, field := range record {
		lines := strings.Split(field, "\n")
		for j := range len(lines) - 1 {
			var line []byte
			if line, raw, _ = bytes.Cut(raw, []byte("\n")); bytes.HasSuffix(line, []byte("\r")) {
				lines[j] += "\r"
			}
		}
		record[i] = strings.Join(lines, "\n")
	}
}

func (r *csvReader) read(got *fields) error {
	for {
		record, err := r.record()
		var wrong *csv.ParseError
		if errors.As(err, &wrong) {
			if errors.Is(err, csv.ErrFieldCount) && strings.TrimSpace(strings.Join(record, "")) == "" {
				continue
			}
			return r.bad(wrong, record)
		}
		if err != nil {
			return err
		}
		line, _ := r.csv.FieldPos(0)
		r.at = int64(line)
		if !slices.ContainsFunc(record, func(s string) bool { return s != "" }) {
			continue // an empty row of a spreadsheet
		}
		for field, i := range r.columns {
			got.present[field] = i >= 0
			if i >= 0 {
				if r.trim {
					record[i] = strings.TrimSpace(record[i])
				}
				got.buf[field] = append(got.buf[field][:0], record[i]...)
				got.text[field] = got.buf[field]
			}
		}
		return nil
	}
}

// bad says whether a mistake concerns one row. A quote that goes on over lines may have hidden any number of them.
func (r *csvReader) bad(wrong *csv.ParseError, record []string) error {
	r.at = int64(wrong.StartLine)
	if errors.Is(wrong.Err, csv.ErrFieldCount) {
		return &BadRow{Line: r.line(), Text: fmt.Sprintf("%.200q", record),
			Reason: fmt.Sprintf("it has %d columns, and the first line has %d", len(record), r.csv.FieldsPerRecord)}
	}
	if wrong.Line != wrong.StartLine {
		return fmt.Errorf("line %d: a quoted field starts here and is malformed in line %d: %w: close the quote, or double the quotes inside the field",
			r.line(), int64(wrong.Line)+r.skipped, wrong.Err)
	}
	return &BadRow{Line: r.line(), Reason: wrong.Err.Error(), Text: fmt.Sprintf("%.200q", record)}
}
