package command

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/node/metrics"
)

// Info is what server-info tells.
type Info struct {
	Version   string `json:"version"`
	BuildType string `json:"build_type"`
	GitSHA    string `json:"git_SHA"`
	StartTime string `json:"start_time"`
}

// ServerInfo answers server-info, in one line: tools put it into a cell of a table.
func ServerInfo(info Info) Command {
	return Command{
		Names: []string{"server-info"}, Help: "Version and start time.",
		Run: func([]string) string {
			line, _ := json.Marshal(info) // strings always have a JSON form
			return string(line)
		},
	}
}

// ServerStat answers server-stat with whatever one line says how the server is.
func ServerStat(stat func() string) Command {
	return Command{
		Names: []string{"server-stat"}, Help: "Server status in one line.",
		Run: func([]string) string { return stat() },
	}
}

type perfAnswer struct {
	Result       string                `json:"result"`
	Timestamp    int64                 `json:"timestamp"`
	TimestampStr string                `json:"timestamp_str"`
	Counters     []metrics.PerfCounter `json:"counters"`
}

// PerfCounters answers the perf-counters commands, which pick by regular expression, substring, prefix or postfix of a name.
func PerfCounters(counters func() []metrics.PerfCounter, clock func() time.Time) []Command {
	variant := func(name, help string, match matcher) Command {
		return Command{Names: []string{name}, Usage: "[name...]", Help: help, Run: func(args []string) string {
			now := clock()
			return JSON(perfAnswer{
				Result: "OK", Timestamp: now.Unix(), TimestampStr: now.UTC().Format(time.DateTime),
				Counters: pick(counters(), args, match),
			})
		}}
	}
	return []Command{
		variant("perf-counters", "Counters with these names or matching these regular expressions, or all.", byPattern),
		variant("perf-counters-by-substr", "Counters whose name contains one of the arguments.", by(strings.Contains)),
		variant("perf-counters-by-prefix", "Counters whose name starts with one of the arguments.", by(strings.HasPrefix)),
		variant("perf-counters-by-postfix", "Counters whose name ends with one of the arguments.", by(strings.HasSuffix)),
	}
}

// matcher returns the test of names for an argument.
type matcher func(arg string) func(name string) bool

func by(match func(name, arg string) bool) matcher {
	return func(arg string) func(string) bool { return func(name string) bool { return match(name, arg) } }
}

// byPattern also takes a name as it is, although its asterisks mean something else in a regular expression.
func byPattern(arg string) func(name string) bool {
	pattern, err := regexp.Compile("^(?:" + arg + ")$")
	return func(name string) bool { return name == arg || err == nil && pattern.MatchString(name) }
}

func pick(all []metrics.PerfCounter, args []string, match matcher) []metrics.PerfCounter {
	if len(args) == 0 {
		return all
	}
	var tests []func(string) bool
	for _, arg := range args {
		tests = append(tests, match(arg))
	}
	out := []metrics.PerfCounter{}
	for _, c := range all {
		if slices.ContainsFunc(tests, func(matches func(string) bool) bool { return matches(c.Name) }) {
			out = append(out, c)
		}
	}
	return out
}
