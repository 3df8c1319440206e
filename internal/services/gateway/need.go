package gateway

import (
	"slices"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// need is what must be read of a key's hash. As an error, it makes an update start again with that too.
type need struct {
	fields [][]byte
	first  int  // rows from the start of the key
	values bool // of those
	// lifetime asks for the fields that show when the hash expires. It only saves round trips: see hash.further.
	lifetime bool
	// expiries asks for the expiryrow.Row.
	expiries bool
	// blind says that the value of the key's string is not used. The zero need is that of a string command.
	blind bool
}

func (need) Error() string { return "more of the hash must be read" }

// fewRows are often the whole hash.
const fewRows = 16

// renewedRows is how many rows a new expiry reads at first. A larger hash is read whole only if its expiry changes.
const renewedRows = 64

// The following are the needs of commands, by their arguments.

func keyKind([][]byte) need     { return need{first: 1, blind: true} }
func keyLifetime([][]byte) need { return need{lifetime: true, expiries: true, blind: true} }
func newLifetime([][]byte) need { return keyLifetime(nil).and(need{first: renewedRows, blind: true}) }
func wholeKey([][]byte) need    { return need{first: client.MaxSelectedRows, expiries: true, blind: true} }
func wholeCopy([][]byte) need {
	return need{first: client.MaxSelectedRows, values: true, expiries: true}
}
func allNames([][]byte) need   { return need{first: client.MaxSelectedRows, blind: true} }
func allValues([][]byte) need  { return need{first: client.MaxSelectedRows, values: true} }
func someFields([][]byte) need { return need{first: fewRows, lifetime: true, expiries: true} }

// renewedString is for GETEX. Any need selects client.Table.UpdateRows, which can change only an expiry.
func renewedString([][]byte) need { return need{first: 1} }

// namedFields is for a command whose other arguments are all fields.
func namedFields(args [][]byte) need { return need{fields: slices.Clip(args[1:])} }

// deletedFields is namedFields for a command that changes them.
func deletedFields(args [][]byte) need { return need{fields: slices.Clip(args[1:]), expiries: true} }

// fieldsToSet is for a command whose other arguments alternate between fields and values. Most hashes show that
// they have no expiryrow.Row, or that it does not matter, so a lookup of that row is left to row.hashExpiry.
func fieldsToSet(args [][]byte) need {
	n := need{lifetime: true, blind: true}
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

func (n need) isEmpty() bool { return n.first == 0 && len(n.fields) == 0 && !n.lifetime && !n.expiries }

// and returns both needs. It appends to the fields of n.
func (n need) and(other need) need {
	return need{
		fields: append(n.fields, other.fields...), first: max(n.first, other.first),
		values: n.values || other.values, lifetime: n.lifetime || other.lifetime, expiries: n.expiries || other.expiries,
		blind: n.blind && other.blind,
	}
}

// selection names the key's string unless the need is blind. The string is then found as the first row, or does not
// matter because a named field exists.
func (n need) selection() client.Selection {
	s := client.Selection{SortKeys: slices.Clip(n.fields), First: n.firstRows(), NoValues: !n.values}
	if n.expiries {
		s.SortKeys = append(s.SortKeys, expiriesSortKey)
	}
	if !n.blind {
		s.SortKeys = append(s.SortKeys, nil)
	}
	s.Expiries = n.lifetime
	s.UntilPermanent = n.lifetime && n.first == 0
	return s
}

var expiriesSortKey = []byte(expiryrow.SortKey)

func (n need) firstRows() int {
	if n.lifetime {
		return max(n.first, fewRows)
	}
	return n.first
}
