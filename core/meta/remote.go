package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// remoteCommand answers the RPC of remote commands.
func remoteCommand(s caller, body []byte, reply func(wire.Message, outcome)) error {
	q := new(wire.CommandRequest)
	if err := wire.DecodeArgs(body, q); err != nil {
		return err
	}
	s.remote(q.Cmd, q.Arguments, func(text string) { reply(&wire.CommandResponse{Text: text}, done) })
	return nil
}

// remote is one remote command.
type remote struct {
	usage string
	run   func(s caller, args []string, reply func(string))
}

var remotes map[string]remote

func init() {
	remotes = map[string]remote{
		"help":        {"help [COMMAND]: list the commands, or explain one", help},
		"server-info": {"server-info: version and start time", serverInfo},
		"server-stat": {"server-stat: the state of the control plane in one line", serverStat},
		"meta.dump":   {"meta.dump: tables, partitions and nodes as JSON", dump},
		"meta.lb.get_balance_operation_count": {
			"meta.lb.get_balance_operation_count [total | move_pri | copy_pri | copy_sec | detail]: remaining balancing operations", balanceOperations,
		},
	}
	for _, alias := range []string{"h", "H", "Help"} {
		remotes[alias] = remotes["help"]
	}
	for _, k := range knobs {
		remotes[k.Name] = remote{fmt.Sprintf("%s [VALUE | clear]: %s (default %q)", k.Name, k.Help, k.Default), knobCommand(k)}
	}
}

// Command runs a remote command, and calls reply once with its output. An unknown command is also
// reported through reply.
func (s *Service) Command(cmd string, args []string, reply func(string)) {
	caller{Service: s}.remote(cmd, args, reply)
}

func (s caller) remote(cmd string, args []string, reply func(string)) {
	if c, ok := remotes[cmd]; ok {
		c.run(s, args, reply)
		return
	}
	if more := s.opts.MoreCommands; more != nil {
		if text, ok := more(cmd, args); ok {
			reply(text)
			return
		}
	}
	reply(fmt.Sprintf("unknown command '%s'", cmd))
}

// Commands returns a usage line for each remote command, to which the process's other roles add
// theirs.
func Commands() []string {
	var lines []string
	for name, c := range remotes {
		if strings.HasPrefix(c.usage, name) {
			lines = append(lines, c.usage)
		}
	}
	slices.Sort(lines)
	return lines
}

func help(_ caller, args []string, reply func(string)) {
	if len(args) == 0 {
		reply(strings.Join(Commands(), "\n") + "\n")
		return
	}
	c, ok := remotes[args[0]]
	if !ok {
		reply(fmt.Sprintf("unknown command '%s'", args[0]))
		return
	}
	reply(c.usage + "\n")
}

func serverInfo(s caller, _ []string, reply func(string)) {
	reply(compactJSON(struct {
		Version   string `json:"version"`
		BuildType string `json:"build_type"`
		Commit    string `json:"git_SHA"`
		Start     string `json:"start_time"`
	}{s.opts.Version, "release", s.opts.Commit, s.start.UTC().Format("2006-01-02 15:04:05")}))
}

func serverStat(s caller, _ []string, reply func(string)) {
	var text string
	out := s.view(func(l *leading) outcome {
		text = fmt.Sprintf("leader: term %d, level %s, %d tables, %d of %d nodes alive, %d partitions, %d operators",
			l.term, l.nodes.level(), len(l.state.tables), l.nodes.aliveNodes(), len(l.nodes.sortedNodes()), len(l.state.partitions), l.state.operators())
		return done
	})
	if !out.ok() {
		text = "follower: " + out.hint
	}
	reply(text)
}

func (s *state) operators() int {
	n := 0
	for _, p := range s.partitions {
		if p.Operator != nil {
			n++
		}
	}
	return n
}

func dump(s caller, _ []string, reply func(string)) {
	var text string
	out := s.view(func(l *leading) outcome {
		text = prettyJSON(struct {
			Cluster    Cluster      `json:"cluster"`
			Settings   settings     `json:"settings"`
			Tables     any          `json:"tables"`
			Nodes      []*node      `json:"nodes"`
			Partitions []*partition `json:"partitions"`
		}{l.state.cluster, l.state.settings, l.tableList(), l.nodes.sortedNodes(), l.state.sortedPartitions()})
		return done
	})
	reply(cmp.Or(text, errorText(out.hint)))
}

func balanceOperations(s caller, args []string, reply func(string)) {
	if len(args) > 1 {
		reply(errorText("want at most one of total, move_pri, copy_pri, copy_sec, detail"))
		return
	}
	var c admin.BalanceCount
	if out := s.view(func(l *leading) outcome { c = l.balancer.balanceCount(); return done }); !out.ok() {
		reply(errorText(out.hint))
		return
	}
	fields := map[string]int{"total": c.Total, "move_pri": c.MovePri, "copy_pri": c.CopyPri, "copy_sec": c.CopySec}
	if len(args) == 0 || args[0] == "detail" {
		reply(balanceJSON(c))
		return
	}
	n, ok := fields[args[0]]
	if !ok {
		reply(errorText("want total, move_pri, copy_pri, copy_sec or detail"))
		return
	}
	reply(fmt.Sprint(n))
}

// knobCommand returns the remote command of a knob. Without an argument it reads the knob, and with
// one it sets it; "clear" restores the default. The output is JSON.
func knobCommand(k Knob) func(caller, []string, func(string)) {
	return func(s caller, args []string, reply func(string)) {
		switch len(args) {
		case 0:
			s.askKnob(k, reply)
		case 1:
			value := args[0]
			if value == "clear" {
				value = k.Default
			}
			s.storeKnob(k.Name, value, func(err error) {
				if err != nil {
					reply(errorText(err.Error()))
					return
				}
				reply(prettyJSON(map[string]string{"error": "ok"}))
			})
		default:
			reply(errorText("want no argument, or one"))
		}
	}
}

func (s *Service) askKnob(k Knob, reply func(string)) {
	var value string
	if out := s.view(func(l *leading) outcome { value = l.state.knob(k.Name); return done }); !out.ok() {
		reply(errorText(out.hint))
		return
	}
	reply(prettyJSON(knobAnswer{name: k.Name, value: value}))
}

// knobAnswer puts "error" first, as tools print it.
type knobAnswer struct{ name, value string }

// MarshalJSON implements json.Marshaler.
func (a knobAnswer) MarshalJSON() ([]byte, error) {
	name, _ := json.Marshal(a.name)
	value, err := json.Marshal(a.value)
	return fmt.Appendf(nil, `{"error":"ok",%s:%s}`, name, value), err
}

// SetKnob stores a knob. done gets nil once it is durable.
func (s *Service) SetKnob(name, value string, done func(error)) {
	caller{Service: s}.storeKnob(name, value, done)
}

func (s caller) storeKnob(name, value string, done func(error)) {
	k := findKnob(name)
	if k == nil {
		done(fmt.Errorf("there is no knob %q", name))
		return
	}
	var bad error
	s.command(func(tx *tx) { bad = tx.setKnob(k, value) }, func(end outcome) {
		if bad == nil && !end.ok() {
			bad = fmt.Errorf("%s: %s", end.code, end.hint)
		}
		done(bad)
	})
}

func errorText(why string) string { return prettyJSON(map[string]string{"error": "ERR: " + why}) }

func prettyJSON(v any) string {
	text, _ := json.MarshalIndent(v, "", "  ")
	return string(text)
}

func compactJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}
