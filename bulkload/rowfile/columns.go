package rowfile

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// expiresAlias is the Spark connector's name for expires_at.
	expiresAlias = "expire_ts"
	// nullPartition is the value of a partition folder for rows with a null.
	nullPartition = "__HIVE_DEFAULT_PARTITION__"
	// maxUnused bounds the unused columns that are listed.
	maxUnused = 100
)

// Layout describes how a file is read. For JSON Lines it covers the rows so far.
type Layout struct {
	File    string
	Format  string
	Dialect string             // of CSV, in words
	Columns [fieldCount]string // the column that holds each field; "" for none
	Folders [fieldCount]string // the partition folder that holds it if no column does, such as "sort_key=1"
	Unused  []string           // the first 100 other columns, except those in Options.Ignore
}

// input is the file that is being read.
type input struct {
	Layout
	opts    *Options
	warned  map[string]bool // kinds of warnings, for all files
	folders fields          // values from the path
	// partitions is how many the table has that the file is exported from, or 0.
	partitions int
}

// warn reports the first occurrence of each kind of problem in any file.
func (in *input) warn(kind, format string, args ...any) {
	if in.opts.Warn != nil && !in.warned[kind] {
		in.warned[kind] = true
		in.opts.Warn(in.File + ": " + fmt.Sprintf(format, args...))
	}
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

func (o *Options) nameOf(field int) string { return cmp.Or(o.Columns[field].Name, Fields[field]) }

// match says how well a column's name fits a field.
type match uint8

const (
	noMatch match = iota
	aliasMatch
	plainMatch
	exactMatch
)

// matches compares a column's name with that of each field.
func (o *Options) matches(column string) (all [fieldCount]match) {
	if slices.Contains(o.Ignore, column) {
		return all
	}
	plain := plainName(column)
	for field := range all {
		if name := o.nameOf(field); name == column {
			all[field] = exactMatch
		} else if plainName(name) == plain {
			all[field] = plainMatch
		}
	}
	if all == [fieldCount]match{} && o.Columns[Expires].Name == "" && plain == plainName(expiresAlias) {
		all[Expires] = aliasMatch
	}
	return all
}

// needs reports whether the file must have a column for a field.
func (in *input) needs(field int) bool {
	required := in.opts.Columns[field].Name != "" || Field(field) == HashKey || Field(field) == Value
	return required && !in.folders.given[field]
}

// findColumns finds each field in a header: -1 for a missing one that is optional.
func (in *input) findColumns(header []string) (columns [fieldCount]int, err error) {
	var best [fieldCount]match
	for field := range columns {
		columns[field] = -1
	}
	for i, column := range header {
		for field, m := range in.opts.matches(column) {
			switch m = min(m, plainMatch); {
			case m == noMatch || m < best[field]:
			case m == best[field]:
				return columns, fmt.Errorf("two columns are called %q: rename one", in.opts.nameOf(field))
			default:
				columns[field], best[field] = i, m
			}
		}
	}
	for field, i := range columns {
		if i < 0 && in.needs(field) {
			return columns, missingColumnError{in, field, header}
		}
	}
	for _, i := range columns {
		if i >= 0 && strings.TrimSpace(header[i]) != header[i] && in.opts.Spaces == "" && in.Format != "parquet" {
			return columns, fmt.Errorf("column %q has spaces around its name, and its values may too: "+
				"use --spaces trim or --spaces keep", header[i])
		}
	}
	return columns, nil
}

// useColumns records the result of findColumns.
func (in *input) useColumns(header []string, columns [fieldCount]int) {
	for field, i := range columns {
		if i >= 0 {
			in.Columns[field] = header[i]
		}
	}
	for i, name := range header {
		if !slices.Contains(columns[:], i) {
			in.leaveUnused(name)
		}
	}
}

func (in *input) leaveUnused(column string) {
	if len(in.Unused) < maxUnused && !slices.Contains(in.Unused, column) && !slices.Contains(in.opts.Ignore, column) {
		in.Unused = append(in.Unused, column)
	}
}

type missingColumnError struct {
	in     *input
	field  int
	header []string
}

func (e missingColumnError) Error() string {
	field := Fields[e.field]
	problem := fmt.Sprintf("it has no column %q for the %s", e.in.opts.nameOf(e.field), field)
	name := e.in.opts.nameOf(e.field)
	switch {
	case slices.Contains(e.in.opts.Ignore, name):
		return fmt.Sprintf("the %s is required: omit --ignore-column %s, or choose another column with --column %[1]s=NAME", field, name)
	case slices.Contains(e.header, "'"+name+"'"):
		return problem + `: if its fields are in single quotes, use --quote "'"`
	case e.in.Format == "parquet":
		return fmt.Sprintf("%s: it has %s: choose one with --column %s=NAME", problem, quoteNames(e.header), field)
	case e.in.opts.NoHeader:
		return fmt.Sprintf("it has columns 1 to %d: choose the %s with --column, as in --column %[2]s=1, "+
			"or correct the first row with --separator or --skip-lines", len(e.header), field)
	case len(e.header) == 1:
		return fmt.Sprintf("%s: the first line has only %s: name the separator with --separator, "+
			"or a column with --column %s=NAME", problem, quoteNames(e.header), field)
	}
	return fmt.Sprintf("%s: the first line has %s: choose one with --column %s=NAME, or use --no-header if that is a row",
		problem, quoteNames(e.header), field)
}

// quoteNames lists the first 20 names.
func quoteNames(names []string) string {
	quoted := make([]string, min(len(names), 20))
	for i := range quoted {
		quoted[i] = fmt.Sprintf("%.40q", names[i])
	}
	if more := len(names) - len(quoted); more > 0 {
		quoted = append(quoted, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(quoted, ", ")
}

// readFolders takes the NAME=VALUE folders directly above the file as columns. The innermost of a
// name counts. Above another kind of folder, they belong to the location and not to the table.
func (in *input) readFolders() {
	elements := strings.Split(filepath.ToSlash(filepath.Clean(in.File)), "/")
	folders := elements[:len(elements)-1]
	isPartition := func(folder string) bool { return strings.Index(folder, "=") > 0 }
	first := len(folders)
	for first > 0 && isPartition(folders[first-1]) {
		first--
	}
	for i, folder := range folders {
		if !isPartition(folder) {
			continue
		}
		name, value, _ := strings.Cut(folder, "=")
		name, value = unescapeFolder(name), unescapeFolder(value)
		matches := in.opts.matches(name)
		if i < first {
			if matches != [fieldCount]match{} {
				in.warn("outer folder", "the folder %s was not read as a column, because %s is not a partition folder: "+
					"move the files up, or confirm with --ignore-column %s", folder, folders[first-1], name)
			}
			continue
		}
		if matches == [fieldCount]match{} {
			in.leaveUnused(name)
		}
		for field, m := range matches {
			if m != noMatch {
				null := value == nullPartition || slices.Contains(in.opts.Nulls, value)
				in.Folders[field], in.folders.text[field] = folder, []byte(value)
				in.folders.given[field], in.folders.present[field] = true, !null
			}
		}
	}
}

// unescapeFolder decodes %2F and the like. Like Hive, it keeps a percent sign that starts no escape.
func unescapeFolder(text string) string {
	parts := strings.Split(text, "%")
	for i, part := range parts[1:] {
		n := min(len(part), 2)
		char, err := url.PathUnescape("%" + part[:n])
		if err != nil {
			char = "%" + part[:n]
		}
		parts[i+1] = char + part[n:]
	}
	return strings.Join(parts, "")
}

// addFolders completes a row with the values from the path. The file's own column takes precedence.
func (in *input) addFolders(got *fields) error {
	for field, given := range in.folders.given {
		switch {
		case !given:
		case got.given[field]:
			if !bytes.Equal(got.value(field), in.folders.value(field)) {
				in.warn("folder", "column %q differs from the folder %s, and the column was loaded",
					in.Columns[field], in.Folders[field])
			}
		case in.opts.Nulls == nil && string(in.folders.text[field]) == "NULL":
			return fmt.Errorf("the folder %s is ambiguous: use --null NULL if it holds nulls (DuckDB), "+
				"or --null none if NULL is text", in.Folders[field])
		default:
			got.text[field], got.present[field] = in.folders.text[field], in.folders.present[field]
		}
	}
	return nil
}
