package rowfile

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/exported"
)

// Field is a part of a row that a column holds.
type Field int

// The fields. A TTL is in seconds, or a duration such as 36h; Expires is a moment. An empty one stands for never.
const (
	HashKey Field = iota
	SortKey
	Value
	TTL
	Expires
	fieldCount
)

// Fields are the names of the fields, by which options and messages call them. They are also the default names of their columns.
var Fields = [fieldCount]string{"hash_key", "sort_key", "value", "ttl", "expires_at"}

// Encoding says how a column holds bytes.
type Encoding string

// The encodings. UTF8 takes valid text only, Raw whatever is there.
const (
	UTF8   Encoding = "utf8"
	Raw    Encoding = "raw"
	Hex    Encoding = "hex"
	Base64 Encoding = "base64"
	// TextOrBase64 is UTF8, but decodes the JSON object {"base64": "..."}.
	TextOrBase64 Encoding = "text-or-base64"
)

// Encodings are all of them.
var Encodings = []Encoding{UTF8, Raw, Hex, Base64, TextOrBase64}

// Column says where a field is.
type Column struct {
	Name     string   // "": the field's own name, and the column may be missing unless it is the hash key's or the value's
	Encoding Encoding // "": UTF8; in Parquet, where columns have types, Raw
}

// Spaces says what becomes of white space around the values of CSV.
type Spaces string

// What may become of it. "" keeps it, and refuses a file whose header has it.
const (
	Keep Spaces = "keep"
	Trim Spaces = "trim"
)

// NoQuote, as Options.Quote, says that fields are never quoted.
const NoQuote rune = -1

// Escape says what a backslash means in CSV.
type Escape string

// The escapes. "" detects them, and refuses a file that is ambiguous.
const (
	// NoEscape makes it an ordinary character. A quote inside quotes is doubled, as in RFC 4180.
	NoEscape Escape = "none"
	// Backslash reads \" and \\ inside quotes. With NoQuote it reads \t, \n, \\ and \N everywhere.
	Backslash Escape = "backslash"
)

// RepeatedHeader says what becomes of a CSV line that equals the header.
type RepeatedHeader string

// The choices. "" skips the line with a warning.
const (
	SkipHeader RepeatedHeader = "skip"
	KeepHeader RepeatedHeader = "keep"
)

// Stdin is the name of the input whose format, if Options.Format is empty, is detected from its content.
const Stdin = "-"

// Formats are the formats of files, by the endings of their names.
var Formats = []string{"csv", "tsv", "jsonl", "ndjson", "json", "parquet"}

// BadRow is one that cannot be used.
type BadRow struct {
	File   string
	Line   int64 // the number of the row, from 1, in a Parquet file
	Reason string
	Text   string // the beginning of the row
}

func (b *BadRow) Error() string { return fmt.Sprintf("%s:%d: %s", b.File, b.Line, b.Reason) }

// Options say how files are read.
type Options struct {
	Format    string // of all files; "": by the ending of each name
	Columns   [fieldCount]Column
	Separator rune // of the columns of CSV; 0: found out by the header, or a comma
	Spaces    Spaces
	NoHeader  bool               // the first line of a CSV file is a row, and columns are called 1, 2, 3
	Now       time.Time          // what TTLs count from
	Bad       func(BadRow) error // told of each bad row; what it returns ends the reading. nil: the first one ends it
	Read      func(bytes int64)  // told of the bytes that were read of the files as they are stored; may be nil
	// Open opens a file by its name; nil: OpenLocal.
	Open func(name string) (File, error)

	Quote          rune // of CSV, an ASCII character or NoQuote; 0: a double quote, or in TSV possibly none
	Escape         Escape
	RepeatedHeader RepeatedHeader
	SkipLines      int // lines to drop from the start of each CSV file; a title is also detected
	// Nulls are the texts that mean null in an unquoted CSV field or a partition folder. If it is nil
	// rather than empty, \N is null in an expiry column and ambiguous in the others.
	Nulls  []string
	Ignore []string       // exact names of columns that are neither loaded nor reported
	Zone   *time.Location // of times without a zone; nil: their rows are bad
	// Warn receives a message about input that may have been misread, once per kind. It may be nil.
	Warn func(message string)
}

func (o *Options) validate() error {
	for i, c := range o.Columns {
		if c.Encoding != "" && !slices.Contains(Encodings, c.Encoding) {
			return fmt.Errorf("encoding %q of %s: want one of %v", c.Encoding, Fields[i], Encodings)
		}
	}
	quote := cmp.Or(o.Quote, '"')
	switch {
	case o.Spaces != "" && o.Spaces != Keep && o.Spaces != Trim:
		return fmt.Errorf("spaces %q: want %s or %s", o.Spaces, Keep, Trim)
	case o.Escape != "" && o.Escape != NoEscape && o.Escape != Backslash:
		return fmt.Errorf("escape %q: want %s or %s", o.Escape, NoEscape, Backslash)
	case o.RepeatedHeader != "" && o.RepeatedHeader != SkipHeader && o.RepeatedHeader != KeepHeader:
		return fmt.Errorf("repeated header %q: want %s or %s", o.RepeatedHeader, SkipHeader, KeepHeader)
	case quote != NoQuote && (quote <= ' ' || quote >= utf8.RuneSelf || strings.ContainsRune(`\,;|`, quote)):
		return fmt.Errorf("quote %q: want an ASCII character that is no separator or backslash, or none", quote)
	case o.Separator == quote || o.Separator == '\r' || o.Separator == '\n' || !utf8.ValidRune(o.Separator):
		return fmt.Errorf("separator %q: want a character that is no quote or line end", o.Separator)
	case o.SkipLines < 0:
		return fmt.Errorf("cannot skip %d lines", o.SkipLines)
	}
	return nil
}

// File is an open file, for one goroutine. Text is read from its start to its end; Parquet in parts, wherever they are.
type File interface {
	io.ReadCloser
	io.ReaderAt
	// Size is in bytes.
	Size() (int64, error)
}

// localFile is a file of this machine.
type localFile struct{ *os.File }

// OpenLocal opens a file of this machine.
func OpenLocal(name string) (File, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return localFile{f}, nil
}

func (f localFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Files is a build.Source of the rows of files, one after the other.
type Files struct {
	opts    Options
	names   []string
	next    int    // index of the next file
	in      *input // the file that is open, or was last
	file    File   // nil between files
	open    reader // of in
	text    window // shared by the files
	got     fields // of the row that is being read
	warned  map[string]bool
	unused  []string         // columns of the files that have ended
	seen    [fieldCount]bool // fields that some file had
	exports exported.Tally
}

var _ build.Source = (*Files)(nil)

// reader yields the rows of a file as they are written there. It is for one goroutine.
type reader interface {
	// read fills the fields; their bytes are valid until the next call. A *BadRow is not the end, everything else is.
	read(fields *fields) error
	// line is that of the last row, from 1.
	line() int64
	// dialect is Layout.Dialect.
	dialect() string
	// unsettled warns of, or fails for, ambiguities that the rows so far have not resolved.
	unsettled() error
}

// fields of a row. present says which of them the row has; a null is not.
type fields struct {
	text     [fieldCount][]byte
	present  [fieldCount]bool
	buf      [fieldCount][]byte   // for readers
	given    [fieldCount]bool     // present, or null
	encoding [fieldCount]Encoding // of text, where the reader has found it out; it overrides the options
}

// value is a field's text, or nil for a null.
func (f *fields) value(field int) []byte {
	if !f.present[field] {
		return nil
	}
	return f.text[field]
}

// MaxFiles is the most files that Open accepts. It bounds the number of a file within an Origin.
const MaxFiles = 1 << 16

// Open returns the rows of files. They are opened one by one, as their turn comes; Close ends that.
func Open(names []string, opts Options) (*Files, error) {
	if len(names) == 0 || len(names) > MaxFiles {
		return nil, fmt.Errorf("%d input files: want 1 to %d", len(names), MaxFiles)
	}
	if err := opts.validate(); err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, err := formatOf(name, opts.Format); err != nil {
			return nil, err
		}
	}
	if opts.Open == nil {
		opts.Open = OpenLocal
	}
	return &Files{opts: opts, names: names, warned: map[string]bool{}}, nil
}

// formatOf is by the ending of a name, unless it was told.
func formatOf(name, told string) (string, error) {
	if name == Stdin && told == "" {
		return "", nil
	}
	bare := strings.ToLower(name)
	if ending := filepath.Ext(bare); compressions[ending] != "" {
		bare = strings.TrimSuffix(bare, ending)
	}
	format := cmp.Or(told, strings.TrimPrefix(filepath.Ext(bare), "."))
	if !slices.Contains(Formats, format) {
		return "", fmt.Errorf("%s: unknown format %q: want one of %s, optionally followed by .gz, .zst or .bz2, "+
			"or name the format with --format", name, format, strings.Join(Formats, ", "))
	}
	return format, nil
}

// Where implements build.Source.
func (f *Files) Where(origin uint64) string {
	return fmt.Sprintf("%s:%d", f.names[origin%MaxFiles], origin/MaxFiles)
}

// Layout describes the file that Next read last.
func (f *Files) Layout() Layout {
	if f.in == nil {
		return Layout{}
	}
	layout := f.in.Layout
	if f.open != nil {
		layout.Dialect = f.open.dialect()
	}
	return layout
}

// Unused returns the first 100 columns that were not loaded, of the files that have been read to their end.
func (f *Files) Unused() []string { return f.unused }

// Unsettled is for callers that stop early. It gives the warnings, and returns the error, that would
// follow if the open file ended after the rows so far.
func (f *Files) Unsettled() error {
	if f.file == nil {
		return nil
	}
	return f.inFile(f.open.unsettled())
}

// Close closes the file that is open.
func (f *Files) Close() (err error) {
	if f.file == nil {
		return nil
	}
	if closer, ok := f.open.(io.Closer); ok {
		err = closer.Close()
	}
	err = errors.Join(err, f.file.Close())
	f.file = nil
	return err
}

func (f *Files) inFile(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read %s: %w", f.in.File, err)
}

// Next implements build.Source.
func (f *Files) Next() (build.Row, error) {
	for {
		if f.file == nil {
			if err := f.openNext(); err != nil {
				return build.Row{}, err
			}
		}
		row, err := f.read()
		if err == nil {
			return row, nil
		}
		var bad *BadRow
		switch {
		case err == io.EOF:
			err = f.inFile(f.endFile())
		case errors.As(err, &bad):
			bad.File = f.in.File
			err = f.bad(bad)
		default:
			err = f.inFile(err)
		}
		if err != nil {
			return build.Row{}, err
		}
	}
}

// read returns the next row of the open file.
func (f *Files) read() (build.Row, error) {
	if err := f.open.read(&f.got); err != nil {
		return build.Row{}, err
	}
	if err := f.in.addFolders(&f.got); err != nil {
		return build.Row{}, err
	}
	row, err := f.parse(&f.got)
	if err != nil {
		return row, &BadRow{Line: f.open.line(), Reason: err.Error(), Text: f.got.String()}
	}
	row.Origin = uint64(f.open.line())*MaxFiles + uint64(f.next-1)
	return row, nil
}

func (f *Files) endFile() error {
	if err := f.open.unsettled(); err != nil {
		return err
	}
	if f.in.partitions > 0 {
		f.exports.Add(f.in.File, f.in.partitions)
	}
	before := len(f.unused)
	for _, name := range f.in.Unused {
		if len(f.unused) < maxUnused && !slices.Contains(f.unused, name) {
			f.unused = append(f.unused, name)
		}
	}
	if added := f.unused[before:]; len(added) > 0 {
		hint := ""
		if slices.Contains(added, "") {
			hint = ` (for the one without a name, '""'; pandas omits it with index=False)`
		}
		f.in.warn("unused "+added[0], "columns that are not loaded: %s: map them with --column FIELD=NAME, "+
			"or confirm with --ignore-column NAME%s", quoteNames(added), hint)
	}
	for field := range f.seen {
		f.seen[field] = f.seen[field] || f.in.Columns[field] != "" || f.in.Folders[field] != ""
	}
	return f.Close()
}

// end returns io.EOF, unless rows were read and none had a column that the options name.
func (f *Files) end() error {
	f.exports.Warn(f.opts.Warn)
	for field, c := range f.opts.Columns {
		if c.Name != "" && f.seen[HashKey] && !f.seen[field] {
			return fmt.Errorf("no row has the column %q for the %s: check --column", c.Name, Fields[field])
		}
	}
	return io.EOF
}

func (f *Files) bad(row *BadRow) error {
	if f.opts.Bad == nil {
		return row
	}
	return f.opts.Bad(*row)
}

func (f *Files) openNext() error {
	if f.next == len(f.names) {
		return f.end()
	}
	name := f.names[f.next]
	format, err := formatOf(name, f.opts.Format)
	if err != nil {
		return err
	}
	f.next++
	f.in, f.open = &input{Layout: Layout{File: name, Format: format}, opts: &f.opts, warned: f.warned}, nil
	clear(f.got.encoding[:])
	f.in.readFolders()
	file, err := f.opts.Open(name)
	if err != nil {
		return f.inFile(err)
	}
	var open reader
	if format == "parquet" {
		open, err = openParquet(f.in, file)
	} else {
		open, err = openText(f.in, file, &f.text)
	}
	if err != nil {
		return f.inFile(errors.Join(err, file.Close()))
	}
	f.file, f.open = file, open
	return nil
}

// String is the beginning of a row, for messages.
func (f *fields) String() string {
	var parts []string
	for i, text := range f.text {
		if f.present[i] {
			parts = append(parts, fmt.Sprintf("%s=%q", Fields[i], text[:min(len(text), 40)]))
		}
	}
	return strings.Join(parts, " ")
}

// parse makes a row of fields.
func (f *Files) parse(got *fields) (row build.Row, err error) {
	plain := UTF8
	if f.in.Format == "parquet" {
		plain = Raw
	}
	for _, field := range []Field{HashKey, SortKey, Value} {
		if !got.present[field] {
			if field != SortKey {
				return row, fmt.Errorf("%s is null", Fields[field])
			}
			got.text[field] = nil
			continue
		}
		if got.text[field], err = decode(got.text[field], cmp.Or(got.encoding[field], f.opts.Columns[field].Encoding, plain)); err != nil {
			return row, fmt.Errorf("%s: %w", Fields[field], err)
		}
	}
	row.HashKey = got.text[HashKey]
	row.SortKey = got.text[SortKey]
	row.Value = got.text[Value]
	if err := keys.CheckHashKey(row.HashKey); err != nil {
		return row, err
	}
	row.ExpireTS, err = f.in.expiry(got)
	return row, err
}

// decode returns the bytes that text stands for.
func decode(text []byte, e Encoding) ([]byte, error) {
	switch e {
	case Raw:
		return text, nil
	case Hex:
		digits := text
		if len(text) >= 2 && text[0] == '0' && (text[1] == 'x' || text[1] == 'X') {
			digits = text[2:]
		}
		out, err := hex.AppendDecode(nil, digits)
		if err != nil {
			return nil, fmt.Errorf("%.40q is not hex", text)
		}
		return out, nil
	case Base64:
		out, err := base64.StdEncoding.AppendDecode(nil, text)
		if err != nil {
			return nil, fmt.Errorf("%.40q is not base64", text)
		}
		return out, nil
	}
	if !utf8.Valid(text) {
		return nil, fmt.Errorf("%.40q is not UTF-8: save the file as UTF-8, or choose the encoding raw to keep these bytes", text)
	}
	return text, nil
}
