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
	// expiry asks for the rows that show when the hash expires. It only saves round trips: see hash.further.
	expiry bool
	// blind says that the value of the key's string is not used. The zero need is that of a string command.
	blind bool
}

func (need) Error() string { return "more of the hash must be read" }

// fewRows are often the whole hash.
const fewRows = 16

// The following are the needs of commands, by their arguments.

func keyKind([][]byte) need     { return need{first: 1, blind: true} }
func keyLifetime([][]byte) need { return need{expiry: true, blind: true} }
func allNames([][]byte) need    { return need{first: client.MaxSelectedRows, blind: true} }
func allValues([][]byte) need   { return need{first: client.MaxSelectedRows, values: true} }
func someFields([][]byte) need  { return need{first: fewRows} }

// renewedString is for GETEX. Any need selects client.Table.UpdateRows, which can change only an expiry.
func renewedString([][]byte) need { return need{first: 1} }

// namedFields is for a command whose other arguments are all fields.
func namedFields(args [][]byte) need { return need{fields: slices.Clip(args[1:])} }

// fieldsToSet is for a command whose other arguments alternate between fields and values.
func fieldsToSet(args [][]byte) need {
	n := keyLifetime(args)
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

func (n need) isEmpty() bool { return n.first == 0 && len(n.fields) == 0 && !n.expiry }

// and returns both needs. It appends to the fields of n.
func (n need) and(other need) need {
	return need{
		fields: append(n.fields, other.fields...), first: max(n.first, other.first),
		values: n.values || other.values, expiry: n.expiry || other.expiry, blind: n.blind && other.blind,
	}
}

// selection names the key's string unless the need is blind. The string is then found as the first row, or does not
// matter because a named field exists.
func (n need) selection() client.Selection {
	s := client.Selection{SortKeys: n.fields, First: n.first, NoValues: !n.values}
	if !n.blind {
		s.SortKeys = append(slices.Clip(n.fields), nil)
	}
	if n.expiry && n.first == 0 {
		s.First, s.UntilPermanent = client.MaxSelectedRows, true
	}
	return s
}
