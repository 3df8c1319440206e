package rowfile

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"
)

// Parquet has no type for durations. Arrow (pandas, Polars) and Spark store them as plain integers,
// and keep the unit in their own schema, under these keys of the file's metadata.
const (
	arrowSchemaKey = "ARROW:schema"
	sparkSchemaKey = "org.apache.spark.sql.parquet.row.metadata"
)

// unitOfColumn returns the unit of a column of durations as package timetext spells it, or else "".
func unitOfColumn(file *parquet.File, c *parquet.Column) (string, error) {
	if kind := c.Type().Kind(); kind != parquet.Int32 && kind != parquet.Int64 {
		return "", nil
	}
	if schema, ok := file.Lookup(arrowSchemaKey); ok {
		return arrowUnit(schema, c.Name())
	}
	if schema, ok := file.Lookup(sparkSchemaKey); ok {
		return sparkUnit(schema, c.Name())
	}
	return "", nil
}

func sparkUnit(schema, column string) (string, error) {
	var parsed struct {
		Fields []struct {
			Name string
			Type any // an object for nested types
		}
	}
	if err := json.Unmarshal([]byte(schema), &parsed); err != nil {
		return "", fmt.Errorf("the Spark schema, which has its unit, is damaged: %w", err)
	}
	for _, field := range parsed.Fields {
		kind, _ := field.Type.(string)
		switch {
		case field.Name != column || !strings.HasPrefix(kind, "interval "):
		case strings.HasSuffix(kind, "year"), strings.HasSuffix(kind, "month"):
			return "months", nil
		default:
			return "us", nil
		}
	}
	return "", nil
}

// arrowUnit reads an Arrow IPC message, a FlatBuffer, as far as the type of one column. The slots
// and constants are those of Arrow's Message.fbs and Schema.fbs.
func arrowUnit(encoded, column string) (unit string, err error) {
	const (
		messageHeader, schemaFields         = 2, 1
		fieldName, fieldTypeKind, fieldType = 0, 2, 3
		durationKind, durationUnit          = 18, 0
	)
	defer func() {
		if p := recover(); p != nil { // an offset is out of range
			err = fmt.Errorf("the Arrow schema, which has its unit, is damaged: %v", p)
		}
	}()
	message, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if err != nil {
		return "", fmt.Errorf("the Arrow schema, which has its unit, is damaged: %w", err)
	}
	if binary.LittleEndian.Uint32(message) == 0xffffffff { // a marker that old writers omit
		message = message[4:]
	}
	root := flatValue{buf: message[4:]}.follow() // after the length
	fields := root.slot(messageHeader).follow().slot(schemaFields).follow()
	for i := range fields.length() {
		field := fields.plus(4 + 4*i).follow()
		name, kind := field.slot(fieldName), field.slot(fieldTypeKind)
		if name.buf == nil || kind.buf == nil || name.follow().text() != column || kind.bytes()[0] != durationKind {
			continue
		}
		if stored := field.slot(fieldType).follow().slot(durationUnit); stored.buf != nil {
			return []string{"s", "ms", "us", "ns"}[stored.bytes()[0]], nil
		}
		return "ms", nil // the default is not stored
	}
	return "", nil
}

// flatValue is a position in a FlatBuffer. Its methods panic outside the buffer.
type flatValue struct {
	buf []byte // nil for an absent value
	at  int
}

func (v flatValue) bytes() []byte        { return v.buf[v.at:] }
func (v flatValue) plus(n int) flatValue { return flatValue{v.buf, v.at + n} }
func (v flatValue) length() int          { return int(binary.LittleEndian.Uint32(v.bytes())) }
func (v flatValue) follow() flatValue    { return v.plus(v.length()) }
func (v flatValue) text() string         { return string(v.bytes()[4:][:v.length()]) }

// slot returns a field of the table at v.
func (v flatValue) slot(index int) flatValue {
	vtable := v.plus(-int(int32(v.length()))).bytes()
	if entry := 4 + 2*index; entry < int(binary.LittleEndian.Uint16(vtable)) {
		if offset := binary.LittleEndian.Uint16(vtable[entry:]); offset != 0 {
			return v.plus(int(offset))
		}
	}
	return flatValue{}
}

// ttlText returns how to write a column of durations as a TTL, or nil for a column of another type.
func ttlText(t parquet.Type, unit string) valueText {
	if old := t.ConvertedType(); old != nil && *old == deprecated.Interval {
		return intervalText
	}
	if logical := t.LogicalType(); logical != nil {
		if clock, ok := logical.Value.(*format.TimeType); ok { // fastparquet's durations, which can exceed a day
			unit = strings.Replace(clock.Unit.Value.Duration().String()[1:], "µ", "u", 1)
		}
	}
	if unit == "" {
		return nil
	}
	number := plainText(t.Kind())
	return func(dst []byte, v parquet.Value) []byte { return append(number(dst, v), unit...) }
}

// intervalText writes the months, days and milliseconds of an INTERVAL. Parsing it refuses any months.
func intervalText(dst []byte, v parquet.Value) []byte {
	for i, unit := range []string{"months", "d", "ms"} {
		if n := binary.LittleEndian.Uint32(v.ByteArray()[4*i:]); n > 0 || unit == "ms" {
			dst = append(strconv.AppendUint(dst, uint64(n), 10), unit...)
		}
	}
	return dst
}
