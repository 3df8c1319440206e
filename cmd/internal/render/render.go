// Package render prints the result of a command as a table, JSON or YAML.
//
// One value serves all three formats. Its JSON fields are the interface that scripts rely on, so
// fields are only ever added. Its Table method produces the text for people.
package render

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// The forms.
const (
	FormTable = "table"
	FormJSON  = "json"
	FormYAML  = "yaml"
)

// Table is a value as people read it.
type Table struct {
	// Columns are the headings, upper case; nil prints the rows without a heading.
	Columns []string
	Rows    [][]string
	// Right lists the columns that are aligned to the right: numbers.
	Right []int
	// Empty is printed instead of a table without rows.
	Empty string
	// Note is printed below the table, "" for none.
	Note string
}

// Tabler is a value that knows how to show itself as a table.
type Tabler interface{ Table() Table }

// Printer writes values to Out in one form.
type Printer struct {
	Out  io.Writer
	Form string
	// Warn is set if a program may read the form for people. It shows only its first warning.
	Warn func(text string)
}

// WarnChanged warns a reading program that keys or values are not printed as they are stored, and
// names the flag that avoids it.
func (p Printer) WarnChanged(flag string) {
	if p.Warn != nil {
		p.Warn("the output differs from the stored bytes, because it is formatted for people: add " + flag + " to get them exactly")
	}
}

// WarnIfEscaped is WarnChanged for quoted keys and values, whose text has escapes if it has a backslash.
func (p Printer) WarnIfEscaped(text string) {
	if strings.Contains(text, `\`) {
		p.WarnChanged("-o json")
	}
}

// RowLine is Line for a row.
func (p Printer) RowLine(row any, text string) error {
	p.WarnIfEscaped(text)
	return p.Line(row, text)
}

// Print writes one value.
func (p Printer) Print(value Tabler) error {
	switch p.Form {
	case FormJSON:
		return p.json(value)
	case FormYAML:
		return p.yaml(value)
	}
	return value.Table().Write(p.Out)
}

// Line writes one of a stream of values, as soon as it is there: text for people, one JSON object per line, or one item of a YAML
// list.
func (p Printer) Line(value any, text string) error {
	switch p.Form {
	case FormJSON:
		return json.NewEncoder(p.Out).Encode(value)
	case FormYAML:
		return p.yaml([]any{value})
	}
	_, err := fmt.Fprintln(p.Out, text)
	return err
}

func (p Printer) json(value any) error {
	enc := json.NewEncoder(p.Out)
	enc.SetIndent("", "  ")
	return enc.Encode(value)
}

// yaml goes by way of JSON, so that both forms have the same names in the same order.
func (p Printer) yaml(value any) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return err
	}
	text, err := yamltext.FromJSON(raw)
	if err != nil {
		return fmt.Errorf("write as YAML: %w", err)
	}
	_, err = fmt.Fprintln(p.Out, strings.TrimSuffix(string(text), "\n"))
	return err
}

// Write writes the table, its columns aligned with spaces.
func (t Table) Write(out io.Writer) error {
	var b strings.Builder
	if len(t.Rows) == 0 && t.Empty != "" {
		b.WriteString(t.Empty + "\n")
	} else {
		t.grid(&b)
	}
	if t.Note != "" {
		b.WriteString(t.Note + "\n")
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func (t Table) grid(b *strings.Builder) {
	var lines [][]string
	if t.Columns != nil {
		lines = linesOf(t.Columns)
	}
	for _, row := range t.Rows {
		lines = append(lines, linesOf(row)...)
	}
	widths := columnWidths(lines)
	for _, line := range lines {
		var row strings.Builder
		for i, cell := range line {
			row.WriteString(t.pad(cell, i, widths[i]) + "  ")
		}
		b.WriteString(strings.TrimRight(row.String(), " ") + "\n")
	}
}

// linesOf escapes the cells of a row. A cell with newlines continues in its own column, so that it cannot imitate a row.
func linesOf(row []string) [][]string {
	lines := [][]string{make([]string, len(row))}
	for column, cell := range row {
		for i, text := range strings.Split(string(escape([]byte(cell))), "\n") {
			if i == len(lines) {
				lines = append(lines, make([]string, len(row)))
			}
			lines[i][column] = text
		}
	}
	return lines
}

func columnWidths(lines [][]string) []int {
	var widths []int
	for _, line := range lines {
		for i, cell := range line {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	return widths
}

func (t Table) pad(cell string, column, width int) string {
	space := strings.Repeat(" ", width-utf8.RuneCountInString(cell))
	for _, right := range t.Right {
		if right == column {
			return space + cell
		}
	}
	return cell + space
}
