package shell

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escape shows bytes as text: what is printable UTF-8 stays, a backslash is doubled, everything else becomes \n, \t or \xNN.
func Escape(raw []byte) string {
	const digits = "0123456789abcdef"
	text := make([]byte, 0, 2*len(raw))
	for len(raw) > 0 {
		r, size := utf8.DecodeRune(raw)
		switch {
		case r == '\\':
			text = append(text, `\\`...)
		case r == '\n':
			text = append(text, `\n`...)
		case r == '\t':
			text = append(text, `\t`...)
		case ' ' <= r && r <= '~':
			text = append(text, raw[0])
		case size > 1 && unicode.IsPrint(r):
			text = append(text, raw[:size]...)
		default:
			for _, c := range raw[:size] { // without fmt, which would dominate a scan of binary values
				text = append(text, '\\', 'x', digits[c>>4], digits[c&15])
			}
		}
		raw = raw[size:]
	}
	return string(text)
}

// Unescape reads what Escape writes; \r, \0 and an escaped quote are understood as well.
func Unescape(text string) ([]byte, error) {
	raw := make([]byte, 0, len(text))
	for len(text) > 0 {
		if text[0] != '\\' {
			raw = append(raw, text[0])
			text = text[1:]
			continue
		}
		c, rest, err := unescapeOne(text)
		if err != nil {
			return nil, err
		}
		raw, text = append(raw, c), rest
	}
	return raw, nil
}

// unescapeOne reads the escape that text starts with, and returns what follows it.
func unescapeOne(text string) (c byte, rest string, err error) {
	if len(text) < 2 {
		return 0, "", errors.New(`trailing \: write \\ for a backslash`)
	}
	if text[1] == 'x' {
		if len(text) < 4 {
			return 0, "", fmt.Errorf(`%q: \x needs two hex digits`, text)
		}
		one, err := hex.DecodeString(text[2:4])
		if err != nil {
			return 0, "", fmt.Errorf(`%q: \x needs two hex digits`, text[:4])
		}
		return one[0], text[4:], nil
	}
	plain, known := map[byte]byte{'n': '\n', 't': '\t', 'r': '\r', '0': 0, '\\': '\\', '"': '"', '\'': '\''}[text[1]]
	if !known {
		return 0, "", fmt.Errorf(`%q is not a valid escape: want \n \t \r \0 \\ \" or \xNN`, text[:2])
	}
	return plain, text[2:], nil
}

// Split cuts a line into words at spaces. In "double quotes" spaces are kept and escapes read, in 'single quotes' everything is
// kept as it is; without quotes escapes are read too. A # at the start of a word makes the rest a comment.
func Split(line string) ([]string, error) {
	var words []string
	for {
		line = strings.TrimLeft(line, " \t\r\n")
		if line == "" || line[0] == '#' {
			return words, nil
		}
		word, rest, err := cutWord(line)
		if err != nil {
			return nil, err
		}
		words, line = append(words, word), rest
	}
}

// cutWord reads the word that line starts with: pieces in quotes and without, up to a space.
func cutWord(line string) (word, rest string, err error) {
	var b strings.Builder
	for line != "" && !strings.ContainsRune(" \t\r\n", rune(line[0])) {
		var piece string
		if piece, line, err = cutPiece(line); err != nil {
			return "", "", err
		}
		b.WriteString(piece)
	}
	return b.String(), line, nil
}

func cutPiece(line string) (piece, rest string, err error) {
	quote := line[0]
	if quote == '\'' {
		piece, rest, ok := strings.Cut(line[1:], "'")
		if !ok {
			return "", "", errors.New("a single quote is not closed")
		}
		return piece, rest, nil
	}
	stop := " \t\r\n\"'"
	if quote == '"' {
		stop, line = `"`, line[1:]
	}
	end := unescapedIndex(line, stop)
	if end < 0 {
		if quote == '"' {
			return "", "", errors.New("a double quote is not closed")
		}
		end = len(line)
	}
	raw, err := Unescape(line[:end])
	rest = line[end:]
	if quote == '"' {
		rest = rest[1:]
	}
	return string(raw), rest, err
}

// unescapedIndex is the place of the first of the stop bytes that no backslash stands before, -1 when there is none.
func unescapedIndex(text, stop string) int {
	for i := 0; i < len(text); i++ {
		if text[i] == '\\' {
			i++
		} else if strings.IndexByte(stop, text[i]) >= 0 {
			return i
		}
	}
	return -1
}

// Quote makes a word that Split reads back as it is.
func Quote(raw []byte) string {
	text := Escape(raw)
	if text == "" || strings.ContainsAny(text, " '\"#") {
		return `"` + strings.ReplaceAll(text, `"`, `\"`) + `"`
	}
	return text
}
