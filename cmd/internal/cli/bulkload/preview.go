package bulkload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/bulkload/rowfile"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/keys"
)

const (
	previewRows  = 10
	previewChars = 40 // of a key or value in the table
)

// preview is what `bulkload build --preview` prints. The layout is that of the first file with a row.
type preview struct {
	Files   int             `json:"files"`
	File    string          `json:"file"`
	Format  string          `json:"format"`
	Dialect string          `json:"dialect,omitempty"`
	Columns []previewColumn `json:"columns"`
	Unused  []string        `json:"unused_columns"`
	Rows    []previewRow    `json:"rows"`
}

type previewColumn struct {
	Field    string `json:"field"`
	Column   string `json:"column,omitempty"`
	Folder   string `json:"folder,omitempty"`
	Encoding string `json:"encoding,omitempty"`
}

// previewRow has its keys and value as Go string literals, which can show any bytes.
type previewRow struct {
	Where     string    `json:"where"`
	HashKey   string    `json:"hash_key,omitempty"`
	SortKey   string    `json:"sort_key,omitempty"`
	Value     string    `json:"value,omitempty"`
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	Bad       string    `json:"bad,omitempty"`
}

var errPreviewFull = errors.New("the preview has enough rows")

// showPreview reads the first rows, good or bad, and writes no file.
func showPreview(ctx context.Context, a *app.App, names []string, opts rowfile.Options) error {
	p := preview{Files: len(names), Unused: []string{}, Rows: []previewRow{}}
	var source *rowfile.Files
	add := func(row previewRow) error {
		if layout := source.Layout(); len(p.Rows) == 0 || layout.File == p.File {
			p.describe(layout, opts)
		}
		if p.Rows = append(p.Rows, row); len(p.Rows) == previewRows {
			return errPreviewFull
		}
		return context.Cause(ctx)
	}
	opts.Bad = func(row rowfile.BadRow) error {
		return add(previewRow{Where: fmt.Sprintf("%s:%d", row.File, row.Line), Bad: row.Reason})
	}
	source, err := rowfile.Open(names, opts)
	if err != nil {
		return app.Usagef("%w", err)
	}
	defer source.Close()
	for err == nil {
		var row build.Row
		if row, err = source.Next(); err == nil {
			err = add(previewRowOf(source.Where(row.Origin), row))
		}
	}
	switch {
	case err == errPreviewFull:
		if doubt := source.Unsettled(); doubt != nil {
			opts.Warn("the build will fail unless later rows settle this: " + doubt.Error())
		}
	case err != io.EOF && len(p.Rows) == 0:
		return err
	case err != io.EOF: // the rows help to choose the option that the error names
		return errors.Join(err, a.Out.Print(p))
	case len(p.Rows) == 0:
		p.describe(source.Layout(), opts)
	}
	return a.Out.Print(p)
}

func previewRowOf(where string, row build.Row) previewRow {
	p := previewRow{Where: where, HashKey: strconv.Quote(string(row.HashKey)), SortKey: strconv.Quote(string(row.SortKey)),
		Value: strconv.Quote(string(row.Value))}
	if row.ExpireTS != 0 {
		p.ExpiresAt = time.Unix(keys.EpochUnixSeconds+int64(row.ExpireTS), 0).UTC()
	}
	return p
}

func (p *preview) describe(layout rowfile.Layout, opts rowfile.Options) {
	p.File = layout.File
	p.Format = layout.Format
	p.Dialect = layout.Dialect
	p.Columns, p.Unused = nil, append(p.Unused[:0], layout.Unused...)
	for i, field := range rowfile.Fields {
		p.Columns = append(p.Columns,
			previewColumn{field, layout.Columns[i], layout.Folders[i], string(opts.Columns[i].Encoding)})
	}
}

func (p preview) Table() render.Table {
	format := strings.TrimSuffix(p.Format+", "+p.Dialect, ", ")
	layout := render.Table{Rows: [][]string{{"file", p.File}, {"format", format}}}
	if p.Files > 1 {
		layout.Rows[0][1] += fmt.Sprintf(" (one of %d)", p.Files)
	}
	for _, c := range p.Columns {
		layout.Rows = append(layout.Rows, []string{c.Field, c.source()})
	}
	layout.Rows = append(layout.Rows, []string{"not loaded", cmp.Or(quotedList(p.Unused), "-")})
	rows := render.Table{Columns: []string{"LINE", "HASH KEY", "SORT KEY", "VALUE", "EXPIRES"}, Empty: "no rows"}
	var bad []string
	for _, row := range p.Rows {
		where, expires := strings.TrimPrefix(row.Where, p.File+":"), "never"
		if !row.ExpiresAt.IsZero() {
			expires = row.ExpiresAt.Format(time.RFC3339)
		}
		if row.Bad != "" {
			bad = append(bad, "bad row "+row.Where+": "+row.Bad)
			continue
		}
		rows.Rows = append(rows.Rows,
			[]string{where, shortened(row.HashKey), shortened(row.SortKey), shortened(row.Value), expires})
	}
	rows.Note = strings.Join(bad, "\n")
	var text strings.Builder
	_ = rows.Write(&text) // a Builder does not fail
	layout.Note = "\n" + strings.TrimSuffix(text.String(), "\n")
	return layout
}

func (c previewColumn) source() string {
	text := fmt.Sprintf("column %q", c.Column)
	switch {
	case c.Column != "":
	case c.Folder != "":
		text = "folder " + c.Folder
	default:
		return "-"
	}
	if c.Encoding != "" {
		text += ", " + c.Encoding
	}
	return text
}

func shortened(text string) string {
	if short := fmt.Sprintf("%.*s", previewChars, text); short != text {
		return short + "..."
	}
	return text
}

func quotedList(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, ", ")
}
