package rowfile

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
)

// pandasSchema is the part of pandas's metadata that describes columns which the file does not store.
type pandasSchema struct {
	Indexes []json.RawMessage `json:"index_columns"` // the name of a stored column, or a rangeIndex
	Columns []struct {
		Name any    `json:"name"`
		Type string `json:"numpy_type"`
	} `json:"columns"`
}

// rangeIndex is an index of evenly spaced integers.
type rangeIndex struct {
	Kind, Name        string
	Start, Stop, Step int64
}

// readPandasSchema returns as much as it understands. Other writers use this key too.
func readPandasSchema(file *parquet.File) (schema pandasSchema) {
	text, _ := file.Lookup("pandas")
	_ = json.Unmarshal([]byte(text), &schema)
	return schema
}

// namedRange returns the frame's index if it is a range with a name.
func (s pandasSchema) namedRange() (index rangeIndex, ok bool) {
	ok = len(s.Indexes) == 1 && json.Unmarshal(s.Indexes[0], &index) == nil
	return index, ok && index.Kind == "range" && index.Name != "" && index.Step != 0
}

// covers reports whether the range has that many values. A file with a part of the frame has fewer.
func (r rangeIndex) covers(rows int64) bool {
	beyond := r.Start + rows*r.Step - r.Stop
	return beyond == 0 || beyond/r.Step == 0 && beyond > 0 == (r.Step > 0)
}

// appendValue appends the value of a row, which counts from 1.
func (r rangeIndex) appendValue(dst []byte, row int64) []byte {
	return strconv.AppendInt(dst, r.Start+(row-1)*r.Step, 10)
}

// addFolderUnit completes a partition folder such as ttl=900000 that was made from a timedelta column.
func (s pandasSchema) addFolderUnit(in *input) {
	name, _, _ := strings.Cut(in.Folders[TTL], "=")
	if _, plain := wholeSeconds(string(in.folders.value(int(TTL)))); !plain {
		return
	}
	for _, c := range s.Columns {
		if unit, ok := strings.CutPrefix(c.Type, "timedelta64["); ok && c.Name == any(unescapeFolder(name)) {
			in.folders.text[TTL] = append(in.folders.text[TTL], strings.TrimSuffix(unit, "]")...)
		}
	}
}

// warnOfLosses reports the wanted columns of the frame that the file lacks, or stores as other values.
func (s pandasSchema) warnOfLosses(in *input) {
	for _, c := range s.Columns {
		name, _ := c.Name.(string)
		for field, m := range in.opts.matches(name) {
			switch {
			case m == noMatch:
			case in.Columns[field] == "" && !in.folders.given[field]:
				in.warn("lost column", `the frame had the column %q, but neither the file nor a folder NAME=VALUE has it: `+
					`write partitions with partitioning_flavor="hive", or confirm with --ignore-column %[1]s`, name)
			case in.Columns[field] == name && strings.HasPrefix(c.Type, "period["):
				in.warn("period", "column %q holds periods, which were loaded as their number since 1970: "+
					"cast it to a string to choose the text", name)
			}
		}
	}
}
