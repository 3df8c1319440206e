package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/spelling"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// ConfigCommand returns `pegasus config`.
func ConfigCommand(a *app.App) *cobra.Command {
	return app.Group("config", "Show, explain and check the configuration of a node",
		newConfigPrintCmd(a), newConfigExplainCmd(a), newConfigLintCmd(a), newConfigDocsCmd(a))
}

// addServerFlags adds --config, --dev and the flag of every key.
func addServerFlags(cmd *cobra.Command) {
	cmd.Flags().String("config", os.Getenv(config.EnvServerFile), "configuration `FILE` in YAML (or the variable "+config.EnvServerFile+")")
	cmd.Flags().Bool("dev", false, "use a one-node cluster on loopback in place of a configuration file")
	config.AddFlags(cmd.Flags(), config.DefaultServer())
}

// loadServer reads a node's configuration from the file, the environment and the flags of cmd. It is not validated.
func loadServer(cmd *cobra.Command) (config.Server, config.Origins, error) {
	if isDev(cmd) {
		return loadDev(cmd)
	}
	path, err := cmd.Flags().GetString("config")
	if err != nil {
		return config.Server{}, nil, err
	}
	cfg := config.DefaultServer()
	origins, err := config.Load(&cfg, path, cmd.Flags())
	return cfg, origins, err
}

// setting is one key with its value and where that came from.
type setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"`

	display string // Value in a table
}

type settings []setting

func (s settings) Table() render.Table {
	t := render.Table{Columns: []string{"KEY", "VALUE", "FROM"}}
	for _, one := range s {
		t.Rows = append(t.Rows, []string{one.Key, one.display, one.Origin})
	}
	return t
}

func newConfigPrintCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print the effective configuration of a node, with the source of each value",
		Long: `Print the effective configuration of a node, with the source of each value. A value that is
out of range or conflicts with another gets a warning, and the exit status stays 0. To validate a
file, use pegasus config lint.`,
		Example: `  pegasus config print --config deploy/local/node1.yaml
  PEGASUS_RAFT_TICK=50ms pegasus config print -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, origins, err := loadServer(cmd)
			if err != nil {
				return app.Usagef("%w", err)
			}
			defer a.Warn(invalidValues(cfg, origins)...) // after the long table, where it is seen
			return a.Out.Print(settingsOf(cfg, origins))
		},
	}
	addServerFlags(cmd)
	return cmd
}

// invalidValues leaves out required keys that are not set, so that printing the defaults warns of nothing.
func invalidValues(cfg config.Server, origins config.Origins) (warnings []string) {
	for _, problem := range flatten(origins.Locate(cfg.Validate())) {
		if !errors.Is(problem, config.ErrNotSet) {
			warnings = append(warnings, "a node would not start: "+problem.Error())
		}
	}
	return warnings
}

func settingsOf(cfg config.Server, origins config.Origins) settings {
	var all settings
	for _, f := range config.Fields(cfg) {
		all = append(all, setting{f.Key, f.Value(), origins[f.Key], f.DisplayValue()})
	}
	return all
}

// explanation is a key as `pegasus config explain` describes it.
type explanation struct {
	Key     string `json:"key"`
	What    string `json:"what"`
	Kind    string `json:"kind"`
	Default string `json:"default"`
	Allowed string `json:"allowed,omitempty"`
	Example string `json:"example,omitempty"`
	Env     string `json:"env"`
	Flag    string `json:"flag"`

	display string // Default in a table, if there is one
}

func (e explanation) Table() render.Table {
	rows := [][]string{{"key", e.Key}, {"what", e.What}, {"kind", e.Kind}, {"default", cmp.Or(e.display, e.Default)}}
	if e.Allowed != "" {
		rows = append(rows, []string{"allowed", e.Allowed})
	}
	if e.Example != "" {
		rows = append(rows, []string{"example", e.Example})
	}
	rows = append(rows, []string{"environment", e.Env}, []string{"flag", e.Flag})
	return render.Table{Rows: rows}
}

func newConfigExplainCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "explain [KEY|SECTION]",
		Short:   "Explain a configuration key, or list the keys of a section or of all sections",
		Example: "  pegasus config explain raft.tick\n  pegasus config explain raft\n  pegasus config explain",
		Args:    cobra.MaximumNArgs(1),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return allKeys(), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.Out.Print(sectionOf(""))
			}
			if section := sectionOf(args[0]); len(section) > 0 {
				return a.Out.Print(section)
			}
			e, err := explainKey(args[0])
			if err != nil {
				return err
			}
			return a.Out.Print(e)
		},
	}
}

// section is the keys below a name.
type section []explanation

func (s section) Table() render.Table {
	t := render.Table{Columns: []string{"KEY", "DEFAULT", "WHAT"}}
	for _, e := range s {
		if slices.Contains(config.TypicalKeys, e.Key) {
			e.What = "(typical) " + e.What
		}
		t.Rows = append(t.Rows, []string{e.Key, cmp.Or(e.display, e.Default), e.What})
	}
	return t
}

// sectionOf lists the keys of a section, of "" all keys.
func sectionOf(name string) section {
	var keys section
	for _, f := range allFields() {
		if name == "" || strings.HasPrefix(f.Key, strings.ToLower(name)+".") {
			keys = append(keys, explanationOf(f))
		}
	}
	return keys
}

func explanationOf(f config.Field) explanation {
	e := explanation{f.Key, f.Desc, f.Kind, f.Default, f.Allowed, f.Example, f.Env, "--" + f.Flag, f.DisplayValue()}
	if f.Required && f.Default == "" {
		e.Default = "none, must be set"
	}
	return e
}

func allFields() []config.Field {
	return slices.Concat(config.Fields(config.DefaultServer()), config.Fields(config.DefaultClient()))
}

func allKeys() []string {
	var keys []string
	for _, f := range allFields() {
		keys = append(keys, f.Key)
	}
	return keys
}

func explainKey(key string) (explanation, error) {
	for _, f := range allFields() {
		if f.Key == strings.ToLower(key) {
			return explanationOf(f), nil
		}
	}
	if ending := slices.DeleteFunc(allKeys(), func(k string) bool { return !strings.HasSuffix(k, "."+strings.ToLower(key)) }); len(ending) > 0 {
		return explanation{}, app.Usagef("unknown key %s, did you mean %s?", key, strings.Join(ending, " or "))
	}
	if near := spelling.Nearest(key, allKeys()); near != "" {
		return explanation{}, app.Usagef("unknown key %s, did you mean %s?", key, near)
	}
	return explanation{}, app.Usagef("unknown key %s: docs/reference/config.md lists all keys", key)
}

// finding is one complaint about a configuration file.
type finding struct {
	File string `json:"file"`
	What string `json:"what"`
}

type findings []finding

// lintResult is printed as its findings. Warnings go to standard error, and are only counted here.
type lintResult struct {
	findings findings
	warnings int
}

// MarshalJSON implements json.Marshaler.
func (r lintResult) MarshalJSON() ([]byte, error) { return json.Marshal(r.findings) }

func (r lintResult) Table() render.Table {
	t := render.Table{Empty: "no problems"}
	if r.warnings > 0 {
		t.Empty = "valid, with " + units.Plural(r.warnings, "warning")
	}
	for _, one := range r.findings {
		t.Rows = append(t.Rows, []string{one.File + ":", one.What})
	}
	return t
}

func newConfigLintCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "lint FILE...",
		Short: "Validate node configuration files",
		Long: `Validate node configuration files, and report every unknown key, invalid value and
conflict between values. Environment variables apply as they would for a node. Exits with status 1
if there is a problem. Valid values that are probably mistakes only get a warning.`,
		Example: "  pegasus config lint deploy/local/*.yaml",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, paths []string) error {
			all, warned := findings{}, 0
			for _, path := range paths {
				found, warnings := lint(path)
				all, warned = append(all, found...), warned+len(warnings)
				for _, warning := range warnings {
					fmt.Fprintf(a.Stderr, "warning: %s: %s\n", path, warning)
				}
			}
			if err := a.Out.Print(lintResult{all, warned}); err != nil {
				return err
			}
			if len(all) > 0 {
				return fmt.Errorf("%s in %s", units.Plural(len(all), "problem"), units.Plural(len(paths), "file"))
			}
			return nil
		},
	}
}

func lint(path string) (found findings, warnings []string) {
	cfg := config.DefaultServer()
	origins, err := config.Load(&cfg, path, nil)
	if err == nil {
		err = origins.Locate(cfg.Validate())
		warnings = cfg.Warnings(0) // the file may be for another machine
	}
	for _, complaint := range flatten(err) {
		found = append(found, finding{path, strings.TrimPrefix(complaint.Error(), path+":")})
	}
	return found, warnings
}

// flatten returns the single errors that errors.Join put together.
func flatten(err error) []error {
	if err == nil {
		return nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	var all []error
	for _, e := range joined.Unwrap() {
		all = append(all, flatten(e)...)
	}
	return all
}

func newConfigDocsCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:    "docs",
		Short:  "Print the configuration reference as Markdown",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(a.Stdout, config.Docs())
			return err
		},
	}
}
