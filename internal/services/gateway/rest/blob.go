package rest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"unicode/utf8"
)

// blob is a key or value in JSON: a string if it is UTF-8, and otherwise {"base64": "..."}. It is nil for null.
type blob []byte

type encoded struct {
	Base64 *string `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (b blob) MarshalJSON() ([]byte, error) {
	switch {
	case b == nil:
		return []byte("null"), nil
	case utf8.Valid(b):
		return json.Marshal(string(b))
	}
	return json.Marshal(encoded{new(base64.StdEncoding.EncodeToString(b))})
}

// escapes matches a surrogate pair, half of one, or any other escape of a JSON string.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.`)

var errBlob = errors.New(`a key or value must be a string of valid Unicode, or {"base64": "..."}`)

// UnmarshalJSON implements json.Unmarshaler. It refuses what encoding/json would replace by U+FFFD (H2).
func (b *blob) UnmarshalJSON(raw []byte) error {
	if raw[0] != '"' {
		var e encoded
		if decodeStrictly(raw, &e) != nil || e.Base64 == nil {
			return errBlob
		}
		var err error
		*b, err = base64.StdEncoding.AppendDecode(blob{}, []byte(*e.Base64))
		return err
	}
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return err
	}
	*b = append(blob{}, text...)
	if bytes.ContainsRune(*b, utf8.RuneError) && (!utf8.Valid(raw) || hasLoneSurrogate(raw)) {
		return errBlob
	}
	return nil
}

func hasLoneSurrogate(raw []byte) bool {
	for at := escapes.FindSubmatchIndex(raw); at != nil; at = escapes.FindSubmatchIndex(raw) {
		raw = raw[at[1]:]
		if at[2] >= 0 {
			return true
		}
	}
	return false
}

// decodeStrictly refuses unknown fields, and anything after the value.
func decodeStrictly(raw []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if len(bytes.TrimSpace(raw[d.InputOffset():])) > 0 {
		return errors.New("there is more after the first JSON value")
	}
	return checkNames(raw)
}

// checkNames refuses the names in valid JSON that encoding/json would merge with others: those that repeat, or
// are not in lower case.
func checkNames(raw []byte) error {
	var objects [][]string // the names so far, of each open object
	var text []byte        // the last string, with its quotes
	for i := 0; i < len(raw); i++ {
		switch raw[i] {
		case '{':
			objects = append(objects, nil)
		case '}':
			objects = objects[:len(objects)-1]
		case '"':
			start := i
			for i++; raw[i] != '"'; i++ {
				if raw[i] == '\\' {
					i++
				}
			}
			text = raw[start : i+1]
		case ':':
			var name string
			seen := &objects[len(objects)-1]
			if json.Unmarshal(text, &name) != nil || !plainName.MatchString(name) || slices.Contains(*seen, name) {
				return fmt.Errorf("field %.40s is repeated, or not in lower case", text)
			}
			*seen = append(*seen, name)
		}
	}
	return nil
}

var plainName = regexp.MustCompile(`^[a-z0-9_]+$`)
