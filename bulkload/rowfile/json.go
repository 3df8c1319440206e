package rowfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxCachedNames bounds the member names whose matches a jsonReader remembers.
const maxCachedNames = 1024

// jsonReader reads one JSON object per line.
type jsonReader struct {
	in    *input
	text  *window
	names map[string]*jsonName // by their text between the quotes
	at    int64
	row   jsonRow

	stored          storedRows
	takesOwnExpires bool // no option gives that member or the expiry another meaning
}

type jsonName struct {
	text       string
	matches    [fieldCount]match
	unreported bool // it matches no field, and is not in Layout.Unused yet
}

// jsonRow is the line that is being read.
type jsonRow struct {
	names  [fieldCount]*jsonName // of the member that holds each field, or nil
	values [fieldCount][]byte    // of those members, as they are written
	unused []*jsonName
	own    ownLine
	stored bool // own.isStored()
}

func newJSONReader(in *input, text *window) (*jsonReader, error) {
	if bytes.HasPrefix(bytes.TrimSpace(text.data), []byte("[")) {
		return nil, errors.New("the file is one JSON array: want one object per line (jq -c '.[]' converts it)")
	}
	text.limit = maxJSONBytes
	r := &jsonReader{in: in, text: text, names: map[string]*jsonName{}}
	r.takesOwnExpires = in.opts.Columns[Expires].Name == "" && !slices.Contains(in.opts.Ignore, ownExpires) &&
		in.opts.matches(ownExpires) == [fieldCount]match{}
	return r, nil
}

func (r *jsonReader) line() int64     { return r.at }
func (r *jsonReader) dialect() string { return "" }

func (r *jsonReader) unsettled() error {
	r.stored.warnIfAmbiguous(r.in)
	return nil
}

func (r *jsonReader) read(got *fields) error {
	for {
		r.at++
		line, err := r.text.line(r.at)
		if err != nil {
			return err
		}
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte(byteOrderMark))); len(line) == 0 {
			continue
		}
		if err := r.object(line, got); err == errMixedRows || err == errFlatFeed {
			return fmt.Errorf("line %d: %w", r.at, err)
		} else if err != nil {
			return &BadRow{Line: r.at, Reason: err.Error(), Text: fmt.Sprintf("%.200q", line)}
		}
		if r.at == 1 && len(bytes.TrimSpace(r.text.data)) == 0 && !r.row.own.hasKeys() && isTableOfColumns(got) {
			return errors.New("the file is one object of columns: want one object per row " +
				`(in pandas, to_json(orient="records", lines=True))`)
		}
		return nil
	}
}

// isTableOfColumns recognizes what pandas writes by default: each column is an object with the same keys.
func isTableOfColumns(got *fields) bool {
	var hashKeys, values map[string]json.RawMessage
	return json.Unmarshal(got.value(int(HashKey)), &hashKeys) == nil &&
		json.Unmarshal(got.value(int(Value)), &values) == nil &&
		len(values) > 0 && slices.Equal(slices.Sorted(maps.Keys(hashKeys)), slices.Sorted(maps.Keys(values)))
}

func (r *jsonReader) object(line []byte, got *fields) error {
	if !utf8.Valid(line) {
		return errors.New("it is not UTF-8")
	}
	if line[0] != '{' || !json.Valid(line) {
		return withFormatHint(notAnObject(line), line)
	}
	if err := r.split(line); err != nil {
		return err
	}
	if r.row.own.isFlatFeed() && !r.in.opts.namesAllEncodings() {
		return errFlatFeed
	}
	if r.row.stored {
		if err := r.completeStored(); err != nil {
			return err
		}
	}
	for field, name := range r.row.names {
		got.given[field] = name != nil
		got.present[field] = false
		got.encoding[field] = ""
		if name == nil {
			// Spark omits nulls. Files.Next checks that some row had an expiry column that was asked for.
			if r.in.needs(field) && Field(field) < TTL {
				return fmt.Errorf("it has no %q: choose a member with --column %s=NAME",
					r.in.opts.nameOf(field), Fields[field])
			}
			continue
		}
		text, err := textOf(r.row.values[field])
		if err != nil {
			return fmt.Errorf("%q: %w", name.text, err)
		}
		r.in.Columns[field] = name.text
		got.text[field] = text
		got.present[field] = text != nil
		if Field(field) < TTL {
			r.chooseEncoding(Field(field), got)
		}
	}
	return nil
}

// split fills r.row from a valid object, and reports the members that no field takes.
func (r *jsonReader) split(line []byte) error {
	row := &r.row
	*row = jsonRow{unused: row.unused[:0]}
	for quoted, value := range members(line) {
		name, err := r.name(quoted)
		if err != nil {
			return err
		}
		row.own.add(quoted, value)
		if name.unreported {
			row.unused = append(row.unused, name)
		}
		for field, m := range name.matches {
			if m != noMatch && (row.names[field] == nil || r.prefer(name, row.names[field], field)) {
				row.names[field], row.values[field] = name, value
			}
		}
	}
	row.stored = row.own.isStored()
	for _, name := range row.unused {
		if !row.stored || !isOwnMetadata(name.text) {
			r.in.leaveUnused(fmt.Sprintf("%.200s", name.text))
			name.unreported = false
		}
	}
	return nil
}

// completeStored adds the expiry of a stored line, and the empty value that a saved row omits. The
// options take precedence.
func (r *jsonReader) completeStored() error {
	row, opts := &r.row, r.in.opts
	if err := r.stored.check(r.in, &row.own, r.text.data); err != nil {
		return err
	}
	if row.own.deleted != nil {
		return errSavedDelete
	}
	if row.own.expires != nil && r.takesOwnExpires {
		row.names[Expires], row.values[Expires] = &jsonName{text: ownExpires}, row.own.expires
	}
	isBase64 := r.stored.base64 || opts.Columns[Value].Encoding == Base64
	if row.names[Value] == nil && isBase64 && opts.nameOf(int(Value)) == Fields[Value] && r.in.needs(int(Value)) {
		row.names[Value], row.values[Value] = &jsonName{text: Fields[Value]}, []byte(`""`)
	}
	return nil
}

// chooseEncoding decodes a key or value that is {"base64": "..."}, and marks one of a saved row as base64.
func (r *jsonReader) chooseEncoding(field Field, got *fields) {
	row, told := &r.row, r.in.opts.Columns[field].Encoding
	name, raw := row.names[field].text, row.values[field]
	if row.stored && r.stored.base64 && told == "" && !isOwnMetadata(name) {
		got.encoding[field] = Base64
	}
	if !looksWrapped(raw) || told == Hex || told == Base64 {
		return
	}
	data, ok := unwrap(raw)
	switch {
	case ok && told == TextOrBase64:
	case !ok || utf8.Valid(data): // Pegasus would have written a string
		return
	case row.stored:
	case told != "":
		return
	case !row.own.isScanned():
		r.in.warn("kept base64", `%q in line %d is {"base64": ...}, and was loaded as that JSON text: `+
			"decode it with --encoding %s=%s, or confirm with --encoding %[3]s=utf8", name, r.at, Fields[field], TextOrBase64)
		return
	case field == Value: // unlike a key, it could be someone's JSON document
		r.in.warn("decoded base64", `%q in line %d is {"base64": ...}, and was decoded as kv scan means it: `+
			"confirm with --encoding value=%s, or keep the JSON text with --encoding value=utf8", name, r.at, TextOrBase64)
	}
	got.text[field], got.encoding[field] = data, Raw
}

func notAnObject(line []byte) error {
	if bytes.Contains(line, []byte("}\r{")) {
		return errCarriageReturns
	}
	if string(line) == "{" {
		return errors.New("it is not a JSON object: want one object per line (jq -c . converts an indented file)")
	}
	if err := json.Unmarshal(line, new(json.RawMessage)); err != nil {
		return fmt.Errorf("it is not a JSON object: %w", err)
	}
	return errors.New("it is not a JSON object")
}

// prefer chooses between two members of one object that match a field: the better match, or else the later.
func (r *jsonReader) prefer(later, earlier *jsonName, field int) bool {
	switch a, b := later.matches[field], earlier.matches[field]; {
	case a < b:
		r.in.leaveUnused(later.text)
		return false
	case a > b:
		r.in.leaveUnused(earlier.text)
	default:
		r.in.warn("twice", "line %d has both %q and %q, and the last was loaded", r.at, earlier.text, later.text)
	}
	return true
}

func (r *jsonReader) name(quoted []byte) (*jsonName, error) {
	if name, ok := r.names[string(quoted)]; ok {
		return name, nil
	}
	name := &jsonName{}
	if err := json.Unmarshal(quoted, &name.text); err != nil {
		return nil, err
	}
	name.matches = r.in.opts.matches(name.text)
	name.unreported = name.matches == [fieldCount]match{}
	if len(r.names) < maxCachedNames && len(quoted) < 1<<10 {
		r.names[string(quoted)] = name
	}
	return name, nil
}

// members yields the quoted names and the values of a valid JSON object, in order and without copying.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		depth, valueAt := 0, 0
		for i := 1; i < len(object); i++ {
			switch c := object[i]; {
			case c == '"':
				end := closingQuote(object, i)
				if name == nil {
					name = object[i : end+1]
				}
				i = end
			case c == '{' || c == '[':
				depth++
			case depth > 0:
				if c == '}' || c == ']' {
					depth--
				}
			case c == ':':
				valueAt = i + 1
			case (c == ',' || c == '}') && name != nil:
				if !yield(name, bytes.TrimSpace(object[valueAt:i])) {
					return
				}
				name = nil
			}
		}
	}
}

// closingQuote returns the end of the valid JSON string that starts at text[open].
func closingQuote(text []byte, open int) int {
	for end := open; ; {
		end += 1 + bytes.IndexByte(text[end+1:], '"')
		backslashes := 0
		for text[end-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return end
		}
	}
}

// textOf is a JSON string's text, and any other value as it is written. nil for null.
func textOf(raw json.RawMessage) ([]byte, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return nil, nil
	}
	if raw[0] != '"' {
		return raw, nil
	}
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw[1 : len(raw)-1], nil
	}
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return nil, err
	}
	if strings.ContainsRune(text, utf8.RuneError) && !bytes.ContainsRune(raw, utf8.RuneError) && !bytes.Contains(bytes.ToLower(raw), []byte(`\ufffd`)) {
		return nil, errors.New("it has an unpaired UTF-16 surrogate, which is not a character")
	}
	return []byte(text), nil
}
