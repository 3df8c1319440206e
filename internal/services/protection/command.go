package protection

import (
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// command returns a pegasus command line that a POSIX shell splits into exactly these arguments.
func command(args ...string) string {
	line := "pegasus"
	for _, arg := range args {
		line += " " + quote.Word(arg)
	}
	return line
}

// command returns a command line for this cluster, whichever one is the reader's default.
func (f *facts) command(args ...string) string {
	return command(append(args, "--meta", strings.Join(metasOf(f.info), ","))...)
}

// unusedName returns stem, with a number if it is taken.
func unusedName(stem string, taken func(string) bool) string {
	name := stem
	for n := 2; taken(name); n++ {
		name = fmt.Sprint(stem, n)
	}
	return name
}
