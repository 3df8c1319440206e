package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// parseAll feeds input in pieces, and describes each request and the error that ends them, if any.
func parseAll(input string, pieceBytes, maxBytes int) (got []string) {
	var p parser
	for piece := range slices.Chunk([]byte(input), pieceBytes) {
		p.feed(piece)
		for {
			r, ok, err := p.next(maxBytes)
			if err != nil {
				return append(got, strings.TrimPrefix(err.Error(), "ERR Protocol error: "))
			}
			if !ok {
				break
			}
			if r.tooLarge {
				got = append(got, "too large")
			} else {
				got = append(got, fmt.Sprintf("%q", r.args))
			}
		}
	}
	return got
}

var parserCases = map[string][]string{
	"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$2\r\n\r\n\r\n": {`["GET" ""]`, `["\r\n"]`},
	"*0\r\n*-1\r\n\r\n  \nPING\n":                       {`["PING"]`},
	"set k \"a b\"\r\n$5 x\r\n":                         {`["set" "k" "a b"]`, `["$5" "x"]`},
	`a"\xc3\xa9\xg\a\"\q" '\n\'' ""` + "\tb\n":          {`["aéxg\a\"q" "\\n'" "" "b"]`},
	"'a'b\n":                           {"unbalanced quotes in request"},
	"*2\r\n$3\r\nGET\r\n":              nil,
	"*2147483647\r\n$536870912\r\nabc": nil,

	"*2\r\n$200\r\n" + strings.Repeat("x", 200) + "\r\n$1\r\ny\r\nPING\n": {"too large", `["PING"]`},
	"*9\r\n" + strings.Repeat("$0\r\n\r\n", 9) + "PING\n":                 {"too large", `["PING"]`},

	"PING\n*x\r\n":                      {`["PING"]`, "invalid multibulk length"},
	"*9000000000000000000\r\n":          {"invalid multibulk length"},
	"*" + strings.Repeat("1", 40):       {"invalid multibulk length"},
	"*1\r\n$9223372036854775807\r\nab":  {"invalid bulk length"},
	"*1\r\n$-2\r\n":                     {"invalid bulk length"},
	"*1\r\n$+1\r\na\r\n":                {"invalid bulk length"},
	"*1\r\n:1\r\n":                      {"expected '$', got ':'"},
	"*1\r\n$1\r\nabc\r\n":               {"bulk string is longer than its declared length"},
	"get \"k\n":                         {"unbalanced quotes in request"},
	strings.Repeat("a", maxInlineBytes): {"too big inline request"},
}

func TestParser(t *testing.T) {
	for input, want := range parserCases {
		for _, pieceBytes := range []int{1, 2, 7, len(input)} {
			if got := parseAll(input, pieceBytes, 200); !slices.Equal(got, want) {
				t.Errorf("%.60q in pieces of %d: got %q, want %q", input, pieceBytes, got, want)
			}
		}
	}
}

// No input causes a panic, and the result does not depend on how it is split.
func FuzzParser(f *testing.F) {
	for input := range parserCases {
		f.Add(input[:min(len(input), 300)], uint8(2))
	}
	f.Fuzz(func(t *testing.T, input string, split uint8) {
		whole, pieces := parseAll(input, len(input)+1, 200), parseAll(input, int(split)+1, 200)
		if !slices.Equal(whole, pieces) {
			t.Errorf("whole: %q, in pieces: %q", whole, pieces)
		}
	})
}

func TestParserKeepsNothingOfAnOversizedCommand(t *testing.T) {
	var p parser
	p.feed([]byte("*2\r\n$3\r\nSET\r\n$536870912\r\n"))
	for range 1000 {
		p.feed(make([]byte, chunkBytes))
		if _, ok, err := p.next(maxCommandBytes); ok || err != nil || p.buf != nil || p.partial.args != nil {
			t.Fatalf("ok %t, error %v, %d bytes kept", ok, err, len(p.buf))
		}
	}
}
