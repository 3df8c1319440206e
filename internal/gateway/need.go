package gateway

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/client"
)

// need is what must be read of a key's hash. As an error, it makes an update start again with that too.
type need struct {
	fields [][]byte
	first  int  // rows from the start of the key
	values bool // of those
}

func (need) Error() string { return "more of the hash must be read" }

// fewRows usually show whether a hash exists and when it expires.
const fewRows = 16

// The following are the needs of commands, by their arguments.

func someFields([][]byte) need { return need{first: fewRows} }
func allNames([][]byte) need   { return need{first: client.MaxSelectedRows} }
func allValues([][]byte) need  { return need{first: client.MaxSelectedRows, values: true} }

// namedFields is for a command whose other arguments are all fields.
func namedFields(args [][]byte) need { return need{fields: slices.Clip(args[1:])} }

// fieldsToSet is for a command whose other arguments alternate between fields and values.
func fieldsToSet(args [][]byte) need {
	n := someFields(args)
	for pair := range slices.Chunk(args[1:], 2) {
		n.fields = append(n.fields, pair[0])
	}
	return n
}

func (c *call) hashes() bool { return c.session.gateway.opts.Hashes }

func (c *call) needs() need {
	if c.command.needs == nil || !c.hashes() {
		return need{}
	}
	return c.command.needs(c.args)
}

func (n need) isEmpty() bool { return n.first == 0 && len(n.fields) == 0 }

// and returns both needs. It appends to the fields of n.
func (n need) and(other need) need {
	return need{append(n.fields, other.fields...), max(n.first, other.first), n.values || other.values}
}

// selection includes the key's string.
func (n need) selection() client.Selection {
	return client.Selection{SortKeys: slices.Concat([][]byte{{}}, n.fields), First: n.first, NoValues: !n.values}
}
