package link

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// The users of a pair have named no link, and a link keeps its name when its table is renamed. This file lets them use tables.

// orTable lets a command that takes a LINK take the table of a pair's link, unless a link or a feed has that name.
func orTable(a *app.App, cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if len(args) == 0 || !notFound(err) {
			return err
		}
		var all []admin.Link
		_ = a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) (err error) { // the first error says more
			all, err = linksAndFeeds(ctx, c)
			return err
		})
		i := slices.IndexFunc(all, func(k admin.Link) bool { return k.Pair != "" && k.Table == args[0] })
		if i < 0 || byName(all)[args[0]].Name != "" {
			return err
		}
		return run(cmd, slices.Concat([]string{all[i].Name}, args[1:]))
	}
	return cmd
}

// pairTables has the table of each link of a pair, by the link's name.
type pairTables map[string]string

func tablesOf(links []admin.Link) pairTables {
	tables := pairTables{}
	for _, k := range links {
		if k.Pair != "" {
			tables[k.Name] = k.Table
		}
	}
	return tables
}

// tables returns those of the command's pair.
func (s *siteCmd) tables() pairTables {
	if s.ends == nil {
		return nil
	}
	return tablesOf(s.ends[0].links)
}

// name returns what the user knows a link by.
func (t pairTables) name(link string) string { return cmp.Or(t[link], link) }

// noun returns "table" if the pair has all of some links, and otherwise "link".
func (t pairTables) noun(links []string) string {
	if len(links) > 0 && !slices.ContainsFunc(links, func(link string) bool { return t[link] == "" }) {
		return "table"
	}
	return "link"
}

var (
	// oneLinkCommand matches a site command for one link.
	oneLinkCommand = regexp.MustCompile(`pegasus site (switch|failover|failback) --link ([\w.-]*\w)( --to \S*\w)?`)
	// namedLink matches a link in prose, or in a flag or a command.
	namedLink = regexp.MustCompile(`(--|pegasus )?\blink ([\w.-]*\w)`)
)

// pairWording rewords what the jobs say about single links, for a command that is about a whole pair.
type pairWording struct {
	tables pairTables
	flags  string // select the pair and the cluster
	to     string // the cluster that is to get the writes
	again  string // repeats the set-up
}

func (s *siteCmd) wording() pairWording {
	pair := s.ends[0].pair
	here, there := &linkverdict.Site{Name: s.Here.Name, Flag: s.a.Addressing(s.Here.Name, s.Here.Meta)}, &linkverdict.Site{Name: pair.Remote}
	if i := slices.IndexFunc(s.ends[0].remotes, func(r admin.Remote) bool { return r.Name == pair.Remote }); i >= 0 {
		there.Flag = s.a.Addressing(pair.Remote, s.ends[0].remotes[i].Meta)
	}
	w := pairWording{s.tables(), "--peer " + pair.Remote + " " + here.Flag, cmp.Or(s.To, s.Here.Name), linkverdict.PairCommand(there, here)}
	if pair.Owns() {
		w.again = linkverdict.PairCommand(here, there)
	}
	return w
}

func (w pairWording) reword(text string) string {
	text = oneLinkCommand.ReplaceAllStringFunc(text, func(command string) string {
		match := oneLinkCommand.FindStringSubmatch(command)
		if w.tables[match[2]] == "" {
			return command
		} else if match[1] == "switch" {
			match[1] += cmp.Or(match[3], " --to "+w.to)
		}
		return "pegasus site " + match[1] + " " + w.flags
	})
	text = namedLink.ReplaceAllStringFunc(text, func(words string) string {
		if match := namedLink.FindStringSubmatch(words); match[1] == "" && w.tables[match[2]] != "" {
			return "table " + w.tables[match[2]]
		}
		return words
	})
	return strings.NewReplacer(
		"apply the link here without its witness and with "+linkrole.OverrideFlag, "run "+w.again+linkverdict.WithoutWitness,
		"pegasus link apply -f FILE --all", w.again, "pegasus link apply --all", w.again,
	).Replace(text)
}

// rewordedError keeps the exit status of its cause.
type rewordedError struct {
	error
	reword func(string) string
}

func (e rewordedError) Error() string { return e.reword(e.error.Error()) }
func (e rewordedError) Unwrap() error { return e.error }
