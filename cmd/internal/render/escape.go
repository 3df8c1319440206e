package render

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// Escaping returns a stream on which no text can control a terminal. Newlines and tabs pass. The
// escapes are those of JSON, so a JSON or YAML document keeps its meaning.
func Escaping(w io.Writer) io.Writer { return escaping{Raw(w)} }

// Raw returns the stream behind Escaping, for values as they are stored and for the command's own cursor movements.
func Raw(w io.Writer) io.Writer {
	if e, ok := w.(escaping); ok {
		return e.raw
	}
	return w
}

type escaping struct{ raw io.Writer }

func (e escaping) Write(text []byte) (int, error) {
	if _, err := e.raw.Write(escape(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}

func controls(r rune) bool {
	return unicode.IsControl(r) && r != '\n' && r != '\t' || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// indexControl is bytes.IndexFunc(text, controls), without a call for each printable ASCII byte.
func indexControl(text []byte) int {
	for i, c := range text {
		if ' ' <= c && c <= '~' || !utf8.RuneStart(c) {
			continue
		}
		if r, _ := utf8.DecodeRune(text[i:]); controls(r) {
			return i
		}
	}
	return -1
}

func escape(text []byte) (out []byte) {
	for i := indexControl(text); i >= 0; i = indexControl(text) {
		r, size := utf8.DecodeRune(text[i:])
		out, text = fmt.Appendf(out, `%s\u%04x`, text[:i], r), text[i+size:]
	}
	if out == nil {
		return text
	}
	return append(out, text...)
}
