package redis

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
)

// lastTable is the value of --table. As with any flag, the last one counts.
type lastTable struct {
	name     *string
	replaced *[]string
}

func (t *lastTable) Type() string   { return "string" }
func (t *lastTable) String() string { return *t.name }

func (t *lastTable) Set(name string) error {
	if *t.name != "" && *t.name != name {
		*t.replaced = append(*t.replaced, *t.name)
	}
	*t.name = name
	return nil
}

// parseDatabases reads the values of --database.
func (p *plan) parseDatabases() error {
	for _, table := range p.replacedTables {
		p.Logger.Warn("only the last --table is served: add others with --database NUMBER=TABLE", "ignored", table)
	}
	p.Databases = map[int]string{}
	for _, value := range p.databases {
		text, table, _ := strings.Cut(value, "=")
		number, err := strconv.ParseUint(text, 10, 31)
		switch {
		case err != nil || table == "":
			return app.Usagef("--database %s: want NUMBER=TABLE, such as 1=sessions", value)
		case number == 0:
			return app.Usagef("--database %s: name the table of database 0 with --table", value)
		case p.Databases[int(number)] != "":
			return app.Usagef("--database %s: database %d already has table %s", value, number, p.Databases[int(number)])
		case table == p.GeoTable:
			return app.Usagef("--database %s: table %s is the geo index: name another", value, table)
		}
		p.Databases[int(number)] = table
	}
	return nil
}

// tables returns those of the databases, in the order of their numbers.
func (p *plan) tables() []string {
	names := []string{p.Table}
	for _, number := range slices.Sorted(maps.Keys(p.Databases)) {
		names = append(names, p.Databases[number])
	}
	return names
}

// served names the tables that a listener serves.
func (p *plan) served(overHTTP bool) string {
	switch {
	case overHTTP && p.AllTables:
		return "every table"
	case len(p.Databases) == 0:
		return "table " + p.Table
	}
	return "tables " + strings.Join(p.tables(), ", ")
}
