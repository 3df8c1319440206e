// Package command serves remote commands: a name and arguments from a tool, answered with text.
// Commands are registered before serving starts, and Run is safe for concurrent use.
//
// This package is not meant for applications, which use package core/client.
//
// (command.C1) Run never fails. Errors are part of the text, which is all that tools look at.
package command

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Command is one remote command.
type Command struct {
	Names []string // the first one is listed
	Usage string   // arguments, "" for none
	Help  string   // one sentence
	Run   func(args []string) string
}

// Set is what a server understands.
type Set struct {
	commands []Command
	byName   map[string]*Command
}

// NewSet returns a set that knows help and these commands. Two of the same name are a mistake of the program: it panics.
func NewSet(commands ...Command) *Set {
	s := &Set{byName: map[string]*Command{}}
	help := Command{Names: []string{"help", "h", "H", "Help"}, Usage: "[command]", Help: "List commands, or explain one.", Run: s.help}
	s.commands = append([]Command{help}, commands...)
	slices.SortFunc(s.commands, func(a, b Command) int { return strings.Compare(a.Names[0], b.Names[0]) })
	for i := range s.commands {
		for _, name := range s.commands[i].Names {
			if s.byName[name] != nil {
				panic("two remote commands named " + name)
			}
			s.byName[name] = &s.commands[i]
		}
	}
	return s
}

// Run answers a command.
func (s *Set) Run(name string, args []string) string {
	c := s.byName[name]
	if c == nil {
		return fmt.Sprintf("unknown command '%s'", name)
	}
	return c.Run(args)
}

func (s *Set) help(args []string) string {
	var b strings.Builder
	for i := range s.commands {
		if len(args) == 0 || slices.Contains(s.commands[i].Names, args[0]) {
			s.commands[i].explain(&b)
		}
	}
	if b.Len() == 0 {
		return fmt.Sprintf("cannot find command '%s'", args[0])
	}
	return b.String()
}

func (c *Command) explain(b *strings.Builder) {
	b.WriteString(strings.Join(c.Names, "|"))
	if c.Usage != "" {
		b.WriteString(" " + c.Usage)
	}
	b.WriteString(" - " + c.Help + "\n")
}

// Bool is a switch by the common convention: no argument asks for its value, one of true and false sets it.
func Bool(name, help string, get func() bool, set func(bool)) Command {
	return Command{
		Names: []string{name}, Usage: "[true|false]", Help: help,
		Run: func(args []string) string {
			return knob(name, args, func() any { return strconv.FormatBool(get()) }, func(arg string) error {
				if arg != "true" && arg != "false" {
					return fmt.Errorf("invalid argument %q, want true or false", arg)
				}
				set(arg == "true")
				return nil
			})
		},
	}
}

// Int is a number by the same convention. "DEFAULT" sets it back to its value at start.
func Int(name, help string, lowest, highest int64, get func() int64, set func(int64)) Command {
	initial := get()
	return Command{
		Names: []string{name}, Usage: "[number|DEFAULT]", Help: help,
		Run: func(args []string) string {
			return knob(name, args, func() any { return strconv.FormatInt(get(), 10) }, func(arg string) error {
				n, err := strconv.ParseInt(arg, 10, 64)
				if arg == "DEFAULT" {
					n, err = initial, nil
				}
				if err != nil || n < lowest || n > highest {
					return fmt.Errorf("invalid argument %q, want a number from %d to %d, or DEFAULT", arg, lowest, highest)
				}
				set(n)
				return nil
			})
		},
	}
}

func knob(name string, args []string, get func() any, set func(string) error) string {
	switch len(args) {
	case 0:
		return JSON(map[string]any{"error": "ok", name: get()})
	case 1:
		if err := set(args[0]); err != nil {
			return JSON(map[string]any{"error": "ERR: " + err.Error()})
		}
		return JSON(map[string]any{"error": "ok"})
	}
	return JSON(map[string]any{"error": fmt.Sprintf("ERR: %d arguments, want at most one", len(args))})
}

// JSON is v in the indented form that tools print as it is.
func JSON(v any) string {
	out, err := json.MarshalIndent(v, "", "    ")
	if err != nil {
		return "ERR: " + err.Error()
	}
	return string(out) + "\n"
}
