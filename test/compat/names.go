package main

import (
	"io/fs"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// rule finds one kind of public name in the tree: the groups of name, in files that match files.
type rule struct {
	kind        string
	files, name *regexp.Regexp
	within      *regexp.Regexp // the part of a file to search; nil = all of it
	perPackage  bool           // the same name in another directory is another name
}

var re = regexp.MustCompile

// The three pages under docs are generated from the code, and their own tests keep them current.
var rules = []rule{
	{kind: "config-key", files: re(`^docs/(reference/)?config\.md$`), name: re("(?m)^\\| `(\\S+)` \\| (\\w+)")},
	{kind: "table-env", files: re(`^docs/(reference/)?envs\.md$`), name: re("(?m)^\\| `(\\S+)`")},
	{kind: "metric", files: re(`^docs/(reference/)?metrics\.md$`), name: re("(?m)^\\| `(\\S+)`")},
	{kind: "links-key", files: re(`^duplication/links/.*\.go$`), name: re(`yaml:"(\w+)`)},
	{kind: "exit-code", files: re(`^cmd/(pegasus|internal/cli/app)/.*\.go$`), name: re(`(?m)^\s*[eE]xit([A-Z]\w+) += (\d+)`)},
	{
		kind: "route", files: re(`^((core|(cmd/)?internal/(server|clock|((services/)?jobs/)?tooljobs|admin/routes))/.*|internal/admin/routes)\.go$`),
		name: re(`(?:Handle(?:Func)?\(|declare(?:\[.*\])?\(|Endpoint\[.*\] = |\{|[pP]ath\w*(?::| +=) +)"((?:[A-Z]+ )?/[^"?]*)["?]`),
	},
	{
		kind: "json-field", files: re(`^(backup|bulkload|cmd|core|duplication|internal|test/(torture|overload))/.*\.go$`),
		name: re(`json:"(\w+)`), perPackage: true,
	},
	{
		kind: "spark-option", files: re(`^spark/connector/src/.*\.java$`),
		within: re(`KNOWN = [^;]*`), name: re(`"(\w+)"`), perPackage: true,
	},
}

// packageOf names the package of a file. The commands were released as one package, and still count as
// one: their directories must not stand in for packages of the same name, such as backup/restore.
func packageOf(file string) string {
	if strings.HasPrefix(file, "cmd/internal/cli/") {
		return "pegasus"
	}
	if strings.HasPrefix(file, "internal/testenv/tcpproxy/") { // its counters are part of that program's report
		return "torture"
	}
	return path.Base(path.Dir(file))
}

func (r rule) find(file, text string) (names []string) {
	prefix := r.kind + " "
	if r.perPackage {
		prefix += packageOf(file) + " "
	}
	if r.within != nil {
		text = r.within.FindString(text)
	}
	for _, m := range r.name.FindAllStringSubmatch(text, -1) {
		names = append(names, prefix+strings.Join(m[1:], " "))
	}
	return names
}

// publicNames returns, sorted, the names outside the Go API that users' programs may depend on.
func publicNames(tree fs.FS, help helpFunc) ([]string, error) {
	names, err := commandNames(help, nil)
	if err != nil {
		return nil, err
	}
	err = fs.WalkDir(tree, ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || file == "." || strings.HasSuffix(file, "_test.go") {
			return err
		}
		if entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "target") {
			return fs.SkipDir
		}
		for _, r := range rules {
			if r.files.MatchString(file) {
				text, err := fs.ReadFile(tree, file)
				if err != nil {
					return err
				}
				names = append(names, r.find(file, string(text))...)
			}
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}

// helpFunc returns the help text of a subcommand.
type helpFunc func(command []string) (string, error)

func helpOf(binary string) helpFunc {
	return func(command []string) (string, error) {
		out, err := harness.Output(exec.Command(binary, append([]string{"help"}, command...)...))
		return string(out), err
	}
}

var (
	helpSection    = re(`(?m)^(\w[\w ]*):\n((?:  .*\n)+)`)
	helpFlag       = re(`(?m)^  (?:(-\w), |    )(--\S+)`)
	helpSubcommand = re(`(?m)^  ([a-z]\S*)`)
)

// commandNames returns a command with its aliases and flags, and the same for its subcommands.
func commandNames(help helpFunc, command []string) ([]string, error) {
	text, err := help(command)
	if err != nil {
		return nil, err
	}
	name := strings.Join(append([]string{"pegasus"}, command...), " ")
	names := []string{"command " + name}
	_, text, _ = strings.Cut(text, "Usage:\n")
	for _, section := range helpSection.FindAllStringSubmatch(text, -1) {
		switch title, body := section[1], section[2]; title {
		case "Examples", "Global Flags":
		case "Aliases":
			for _, alias := range strings.Split(strings.TrimSpace(body), ", ") {
				if alias != command[len(command)-1] {
					names = append(names, "alias "+name+" = "+alias)
				}
			}
		case "Flags", "Other Flags":
			names = append(names, flagNames(name, body)...)
		default:
			for _, sub := range helpSubcommand.FindAllStringSubmatch(body, -1) {
				below, err := commandNames(help, append(slices.Clone(command), sub[1]))
				if err != nil {
					return nil, err
				}
				names = append(names, below...)
			}
		}
	}
	return names, nil
}

func flagNames(command, section string) (names []string) {
	for _, m := range helpFlag.FindAllStringSubmatch(section, -1) {
		short, long := m[1], m[2]
		if long == "--help" {
			continue
		}
		names = append(names, "flag "+command+" "+long)
		if short != "" {
			names = append(names, "flag "+command+" "+long+" = "+short)
		}
	}
	return names
}
