package rowfile

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/core/keys"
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

// The encodings. UTF8 takes valid text only, Raw whatever is there; but CSV has lost the carriage returns of line ends within quotes.
const (
	UTF8   Encoding = "utf8"
	Raw    Encoding = "raw"
	Hex    Encoding = "hex"
	Base64 Encoding = "base64"
)

// Encodings are all of them.
var Encodings = []Encoding{UTF8, Raw, Hex, Base64}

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

// Formats are the formats of files, by the endings of their names.
var Formats = []string{"csv", "tsv", "jsonl", "ndjson", "parquet"}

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
	opts  Options
	names []string
	next  int      // index of the next file
	open  reader   // nil between files
	got   fields   // of the row that is being read
	plain Encoding // of columns whose encoding was not told, in the open file
}

var _ build.Source = (*Files)(nil)

// reader yields the rows of a file as they are written there. It is for one goroutine.
type reader interface {
	// read fills the fields; their bytes are valid until the next call. A *BadRow is not the end, everything else is.
	read(fields *fields) error
	// line is that of the last row, from 1.
	line() int64
	Close() error
}

// fields of a row. present says which of them the row has; a null is not.
type fields struct {
	text    [fieldCount][]byte
	present [fieldCount]bool
	buf     [fieldCount][]byte // for readers
}

// maxFiles bounds the number of a file within an Origin.
const maxFiles = 1 << 16

// Open returns the rows of files. They are opened one by one, as their turn comes; Close ends that.
func Open(names []string, opts Options) (*Files, error) {
	if len(names) == 0 || len(names) > maxFiles {
		return nil, fmt.Errorf("%d input files: want 1 to %d", len(names), maxFiles)
	}
	for i, c := range opts.Columns {
		if c.Encoding != "" && !slices.Contains(Encodings, c.Encoding) {
			return nil, fmt.Errorf("encoding %q of %s: want one of %v", c.Encoding, Fields[i], Encodings)
		}
	}
	if opts.Spaces != "" && opts.Spaces != Keep && opts.Spaces != Trim {
		return nil, fmt.Errorf("spaces %q: want %s or %s", opts.Spaces, Keep, Trim)
	}
	for _, name := range names {
		if _, err := formatOf(name, opts.Format); err != nil {
			return nil, err
		}
	}
	if opts.Open == nil {
		opts.Open = OpenLocal
	}
	return &Files{opts: opts, names: names}, nil
}

// formatOf is by the ending of a name, unless it was told.
func formatOf(name, told string) (string, error) {
	ending := strings.TrimPrefix(filepath.Ext(strings.TrimSuffix(strings.ToLower(name), ".gz")), ".")
	format := cmp.Or(told, ending)
	if !slices.Contains(Formats, format) {
		return "", fmt.Errorf("%s: unknown format %q: want one of %s, optionally followed by .gz, or name the format with --format",
			name, format, strings.Join(Formats, ", "))
	}
	return format, nil
}

// Where implements build.Source.
func (f *Files) Where(origin uint64) string {
	return fmt.Sprintf("%s:%d", f.names[origin%maxFiles], origin/maxFiles)
}

// Close closes the file that is open.
func (f *Files) Close() error {
	if f.open == nil {
		return nil
	}
	err := f.open.Close()
	f.open = nil
	return err
}

// Next implements build.Source.
func (f *Files) Next() (build.Row, error) {
	got := &f.got
	for {
		if f.open == nil {
			if err := f.openNext(); err != nil {
				return build.Row{}, err
			}
		}
		name := f.names[f.next-1]
		err := f.open.read(got)
		if err == io.EOF {
			if err := f.Close(); err != nil {
				return build.Row{}, fmt.Errorf("read %s: %w", name, err)
			}
			continue
		}
		var row build.Row
		if err == nil {
			if row, err = f.parse(got); err == nil {
				row.Origin = uint64(f.open.line())*maxFiles + uint64(f.next-1)
				return row, nil
			}
			err = &BadRow{Line: f.open.line(), Reason: err.Error(), Text: got.String()}
		}
		var bad *BadRow
		if !errors.As(err, &bad) {
			return build.Row{}, fmt.Errorf("read %s: %w", name, err)
		}
		bad.File = name
		if err := f.bad(bad); err != nil {
			return build.Row{}, err
		}
	}
}

func (f *Files) bad(row *BadRow) error {
	if f.opts.Bad == nil {
		return row
	}
	return f.opts.Bad(*row)
}

func (f *Files) openNext() error {
	if f.next == len(f.names) {
		return io.EOF
	}
	name := f.names[f.next]
	format, err := formatOf(name, f.opts.Format)
	if err != nil {
		return err
	}
	f.next++
	f.plain = UTF8
	if format == "parquet" {
		f.plain = Raw
		f.open, err = openParquet(name, f.opts)
	} else {
		f.open, err = openText(name, format, f.opts)
	}
	if err != nil {
		f.open = nil
		return fmt.Errorf("read %s: %w", name, err)
	}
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
	for _, field := range []Field{HashKey, SortKey, Value} {
		if !got.present[field] {
			if field != SortKey {
				return row, fmt.Errorf("%s is null", Fields[field])
			}
			got.text[field] = nil
			continue
		}
		if got.text[field], err = decode(got.text[field], cmp.Or(f.opts.Columns[field].Encoding, f.plain)); err != nil {
			return row, fmt.Errorf("%s: %w", Fields[field], err)
		}
	}
	row.HashKey, row.SortKey, row.Value = got.text[HashKey], got.text[SortKey], got.text[Value]
	if err := keys.CheckHashKey(row.HashKey); err != nil {
		return row, err
	}
	row.ExpireTS, err = f.expiry(got)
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

func (f *Files) expiry(got *fields) (uint32, error) {
	ttl, expires := trimmed(got, TTL), trimmed(got, Expires)
	switch {
	case ttl != "" && expires != "":
		return 0, errors.New("it has both ttl and expires_at")
	case ttl != "":
		return expiryOfTTL(ttl, f.opts.Now)
	case expires != "":
		return expiryAt(expires)
	}
	return 0, nil
}

func trimmed(got *fields, field Field) string {
	if !got.present[field] {
		return ""
	}
	return strings.TrimSpace(string(got.text[field]))
}

// wholeSeconds reads an integer, also one that a spreadsheet or a data frame has written as 3600.0.
func wholeSeconds(text string) (int64, bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	if strings.Trim(fraction, "0") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(whole, 10, 64)
	return n, err == nil
}

func expiryOfTTL(text string, now time.Time) (uint32, error) {
	seconds, ok := wholeSeconds(text)
	if !ok {
		d, err := time.ParseDuration(text)
		if err != nil || d%time.Second != 0 {
			return 0, fmt.Errorf("ttl %.40q: want whole seconds, or a duration such as 36h", text)
		}
		seconds = int64(d / time.Second)
	}
	if seconds == 0 {
		return 0, nil
	}
	at := int64(keys.ExpiryNow(now)) + seconds
	if seconds < 0 || at > math.MaxInt32 || at < seconds {
		return 0, fmt.Errorf("ttl %.40q: want 0 (never) or seconds that end before 2084", text)
	}
	return uint32(at), nil
}

func expiryAt(text string) (uint32, error) {
	unix, ok := wholeSeconds(text)
	if !ok {
		t, err := time.Parse(time.RFC3339, strings.Replace(text, " ", "T", 1))
		if err != nil {
			return 0, fmt.Errorf("expires_at %.40q: want a time with its zone, such as 2027-01-31T12:00:00Z, or seconds since 1970", text)
		}
		unix = t.Unix()
	}
	if at := unix - keys.EpochUnixSeconds; at >= 1 && at <= math.MaxInt32 {
		return uint32(at), nil
	}
	return 0, fmt.Errorf("expires_at %.40q: want a time from 2016 to 2084; numbers are seconds since 1970, not milliseconds", text)
}
