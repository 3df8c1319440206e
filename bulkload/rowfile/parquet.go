package rowfile

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"

	"github.com/pegasuskv/pegasus/internal/basics/exported"
)

// readBytes are read of a column at a time: each read of a remote file takes a round trip.
const readBytes = 1 << 20

const parquetMagic = "PAR1"

// emptyAware accepts a page without data. In format version 2, Spark writes a page of only nulls
// with zero bytes and marks it as compressed, which these codecs would reject.
type emptyAware struct{ compress.Codec }

func (c emptyAware) Decode(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return dst[:0], nil
	}
	return c.Codec.Decode(dst, src)
}

var parquetCodecs = parquet.FileCompressionCodecs(emptyAware{&parquet.Snappy}, emptyAware{&parquet.Gzip},
	emptyAware{&parquet.Brotli}, emptyAware{&parquet.Zstd}, emptyAware{&parquet.Lz4Raw})

// parquetReader reads the wanted columns of a Parquet file, row group by row group.
type parquetReader struct {
	told    func(int64)
	groups  []parquet.RowGroup // those that are still to be read
	perRow  int64              // bytes of the file for each row, for the progress
	columns [fieldCount]*parquetColumn
	indexed [fieldCount]bool // fields that come from index
	index   rangeIndex
	left    int64 // rows of the group that is being read
	at      int64
}

// parquetColumn yields the values of a column of the group that is being read.
type parquetColumn struct {
	index  int
	text   valueText
	pages  parquet.Pages
	page   parquet.Page
	values parquet.ValueReader
	buf    [256]parquet.Value
	from   int
	to     int
}

func openParquet(in *input, f File) (_ reader, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = damaged(p)
		}
	}()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	file, err := parquet.OpenFile(f, size, parquet.SkipBloomFilters(true), parquet.SkipPageIndex(true),
		parquet.ReadBufferSize(readBytes), parquetCodecs)
	if err != nil {
		return nil, fmt.Errorf("it is not a Parquet file, or is truncated: %w", err)
	}
	if text, ok := file.Lookup(exported.PartitionsKey); ok {
		in.partitions, _ = strconv.Atoi(text)
	}
	r := &parquetReader{told: in.opts.Read, groups: file.RowGroups(), perRow: size / max(file.NumRows(), 1)}
	return r, r.find(in, file)
}

// find chooses the columns.
func (r *parquetReader) find(in *input, file *parquet.File) error {
	columns := file.Root().Columns()
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name()
	}
	pandas := readPandasSchema(file)
	pandas.addFolderUnit(in)
	if index, ok := pandas.namedRange(); ok && !slices.Contains(names, index.Name) {
		if index.covers(file.NumRows()) {
			r.index, names = index, append(names, index.Name)
		} else {
			in.warn("index", "the file does not store the pandas index %q: write it with index=True", index.Name)
		}
	}
	found, err := in.findColumns(names)
	if err != nil {
		return err
	}
	in.useColumns(names, found)
	pandas.warnOfLosses(in)
	for field, i := range found {
		if r.indexed[field] = i == len(columns); i < 0 || r.indexed[field] {
			continue
		}
		c := columns[i]
		if !c.Leaf() || c.Repeated() {
			return fmt.Errorf("column %q is a group or a list: want one value in each row", c.Name())
		}
		text, err := textOfColumn(in, file, c, Field(field))
		if err != nil {
			return fmt.Errorf("column %q: %w", c.Name(), err)
		}
		r.columns[field] = &parquetColumn{index: int(c.Index()), text: text}
	}
	return nil
}

// textOfColumn is textOfType, except for durations, whose treatment depends on the field.
func textOfColumn(in *input, file *parquet.File, c *parquet.Column, field Field) (valueText, error) {
	unit, err := unitOfColumn(file, c)
	switch {
	case field < TTL:
		if unit != "" {
			in.warn("duration", "column %q holds durations, which were loaded as plain numbers of %s: "+
				"cast it to a string or an integer to choose the text", c.Name(), unit)
		}
	case err != nil:
		return nil, err
	case field == TTL:
		if text := ttlText(c.Type(), unit); text != nil {
			return text, nil
		}
	case unit != "":
		return nil, fmt.Errorf("it holds durations, not times: use --column ttl=%s", c.Name())
	}
	return textOfType(c.Type())
}

func (r *parquetReader) line() int64      { return r.at }
func (r *parquetReader) dialect() string  { return "" }
func (r *parquetReader) unsettled() error { return nil }

// damaged is the error for what the library panics at: bytes that nobody wrote in good faith.
func damaged(p any) error { return fmt.Errorf("the file is damaged: %v", p) }

func (r *parquetReader) read(got *fields) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = damaged(p)
		}
	}()
	for r.left == 0 {
		if len(r.groups) == 0 {
			return io.EOF
		}
		if err := r.begin(r.groups[0]); err != nil {
			return err
		}
		r.groups = r.groups[1:]
	}
	r.left--
	r.at++
	if r.told != nil {
		r.told(r.perRow)
	}
	for field, c := range r.columns {
		got.given[field], got.present[field] = c != nil || r.indexed[field], r.indexed[field]
		if r.indexed[field] {
			got.buf[field] = r.index.appendValue(got.buf[field][:0], r.at)
			got.text[field] = got.buf[field]
		}
		if c == nil {
			continue
		}
		v, err := c.next()
		if err != nil {
			return fmt.Errorf("row %d: %w", r.at, err)
		}
		if !v.IsNull() {
			got.buf[field] = c.text(got.buf[field][:0], v)
			got.text[field], got.present[field] = got.buf[field], true
		}
	}
	return nil
}

func (r *parquetReader) begin(group parquet.RowGroup) error {
	r.left = group.NumRows()
	for _, c := range r.columns {
		if c == nil {
			continue
		}
		if err := c.close(); err != nil {
			return err
		}
		c.pages = group.ColumnChunks()[c.index].Pages()
	}
	return nil
}

// next returns the next value, which is valid until the next call. There must be one.
func (c *parquetColumn) next() (parquet.Value, error) {
	for c.from == c.to {
		if c.values == nil {
			page, err := c.pages.ReadPage()
			if err != nil {
				return parquet.Value{}, noEOF(err)
			}
			c.page, c.values = page, page.Values()
		}
		n, err := c.values.ReadValues(c.buf[:])
		c.from, c.to = 0, n
		if err == io.EOF && n == 0 {
			parquet.Release(c.page)
			c.page, c.values = nil, nil
		} else if err != nil && err != io.EOF {
			return parquet.Value{}, err
		}
	}
	c.from++
	return c.buf[c.from-1], nil
}

func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (c *parquetColumn) close() error {
	if c.page != nil {
		parquet.Release(c.page)
	}
	pages := c.pages
	c.page = nil
	c.values = nil
	c.pages = nil
	c.from = 0
	c.to = 0
	if pages == nil {
		return nil
	}
	return pages.Close()
}

func (r *parquetReader) Close() error {
	var all error
	for _, c := range r.columns {
		if c != nil {
			all = errors.Join(all, c.close())
		}
	}
	return all
}
