package fromredis

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/gateway"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// Report describes a scan. Its JSON fields are an interface for scripts.
type Report struct {
	Servers []string `json:"servers"`
	Types   []Type   `json:"types"`
	Rows    int64    `json:"rows"`
	// Vanished counts the keys that expired or were deleted between SCAN and their read.
	Vanished int64 `json:"vanished_keys"`
	// LeftOut has the bad rows, and Limited the keys that are loaded, but need attention.
	LeftOut []Finding `json:"left_out"`
	Limited []Finding `json:"limited"`
	// GatewayFlags are those that the data needs.
	GatewayFlags []string `json:"gateway_flags"`
	// Written says whether the servers accepted writes during the scan: yes, no or unknown.
	Written  string   `json:"written_during_scan"`
	Warnings []string `json:"warnings"`
}

// Type sums up the keys of one Redis type.
type Type struct {
	Name string `json:"type"`
	Keys int64  `json:"keys"`
	// Bytes are those of the keys, fields and values that are loaded. For a type that is not served,
	// they are the server's estimate of its memory.
	Bytes  int64 `json:"bytes"`
	Served bool  `json:"served"`
}

// Finding counts the keys or fields that have one problem.
type Finding struct {
	Code     string   `json:"code"`
	Reason   string   `json:"reason"`
	Count    int64    `json:"count"`
	Examples []string `json:"example_keys"` // quoted
}

const maxExamples = 3

// problem is the subject of a Finding.
type problem struct{ code, text string }

var (
	badKeyLength     = &problem{"key_length", fmt.Sprintf("a key must have 1 to %d bytes", keys.MaxHashKeyBytes)}
	badEmptyField    = &problem{"empty_field", "a field must have a name"}
	badReservedField = &problem{"reserved_field", "the gateway reserves the name of the field"}
	badLaterExpiries = &problem{"later_expiries", "too many fields have an expiry that is not before the key's: remove those, or the key's"}
	badRowSize       = &problem{"row_size", "key, field and value together exceed " + units.Bytes(maxRowBytes+2)}
	badExpiry        = &problem{"expiry", "the expiry is over 40 years away: shorten or remove it"}
	badChangedType   = &problem{"changed_type", "the key changed its type while it was read: stop the writers"}

	largeValue  = &problem{"large_value", "a value exceeds the default of limits.write_request_bytes: raise that to write it again"}
	hyperLogLog = &problem{"hyperloglog", "a HyperLogLog is loaded as a string, but the gateway lacks PFADD and PFCOUNT"}
	hashRead    = &problem{"hash_read", "the hash is too large for HGETALL: use HSCAN"}
	hashDelete  = &problem{"hash_delete", "the hash is too large for DEL: use UNLINK"}
	hashExpire  = &problem{"hash_expire", "the hash is too large for EXPIRE to change its expiry: spread its fields over several keys"}
	mixedHash   = &problem{"changed_hash", "the hash changed while it was read, so it may mix old and new fields: stop the writers"}
)

// How nodes measure a write to a hash. A test compares the findings with the gateway's refusals.
const (
	entryFieldBytes = 22       // of each field in a log entry, beside the key, its name and its value
	maxEntryBytes   = 31 << 20 // of a log entry
)

// hashSize sums up the fields of a hash.
type hashSize struct {
	fields, nameBytes, valueBytes int64
	largest                       int64 // of a field with its value
	// lastOwn is the latest expiry that a field has of its own, and later has those for expiryrow.Row.
	lastOwn    time.Time
	later      map[string]time.Time
	laterBytes int
}

func (h *hashSize) add(name, value string) {
	h.fields++
	h.nameBytes += int64(len(name))
	h.valueBytes += int64(len(value))
	h.largest = max(h.largest, int64(len(name)+len(value)))
}

// tally sums up pieces.
type tally struct {
	writeBytes       int64
	rows, vanished   int64
	types            map[string]Type
	leftOut, limited findings
}

func newTally(writeBytes int64) tally {
	return tally{writeBytes: writeBytes, types: map[string]Type{}, leftOut: findings{}, limited: findings{}}
}

func (t *tally) add(p piece) {
	if !p.more && p.hash.fields == 0 && len(p.bad) == 0 {
		t.vanished++
		return
	}
	k := p.key
	sum := t.types[k.kind]
	sum.Name = k.kind
	sum.Served = k.kind == kindString || k.kind == kindHash
	t.rows += int64(len(p.rows))
	for _, row := range p.rows {
		if string(row.SortKey) != expiryrow.SortKey {
			sum.Bytes += int64(len(row.SortKey) + len(row.Value))
		}
	}
	for _, bad := range p.bad {
		t.leftOut.add(bad.problem, k.name)
	}
	if !p.more {
		sum.Keys++
		if !sum.Served {
			sum.Bytes += max(k.bytes, 0)
		} else if p.hash.fields > 0 {
			sum.Bytes += int64(len(k.name))
			t.checkLimits(p)
		}
	}
	t.types[k.kind] = sum
}

// checkLimits is for the last piece of a key that is loaded.
func (t *tally) checkLimits(p piece) {
	h := p.hash
	keyBytes := int64(len(p.key.name))
	note := func(found bool, what *problem) {
		if found {
			t.limited.add(what, p.key.name)
		}
	}
	note(keyBytes+h.largest > t.writeBytes, largeValue)
	if p.key.kind == kindString {
		note(len(p.rows) > 0 && bytes.HasPrefix(p.rows[0].Value, []byte("HYLL")), hyperLogLog)
		return
	}
	manyFields := h.fields > client.MaxSelectedRows
	entry := h.fields*(entryFieldBytes+keyBytes) + h.nameBytes
	unreadable := manyFields || h.nameBytes+h.valueBytes > client.MaxSelectedBytes
	note(unreadable, hashRead)
	note(manyFields || h.nameBytes > client.MaxSelectedBytes || entry > maxEntryBytes, hashDelete)
	note(unreadable || entry+h.valueBytes > maxEntryBytes, hashExpire)
	note(p.mixed, mixedHash)
}

// findings are indexed by their code.
type findings map[string]Finding

func (all findings) add(what *problem, name string) {
	f := all[what.code]
	f.Code = what.code
	f.Reason = what.text
	f.Count++
	if len(f.Examples) < maxExamples && !slices.Contains(f.Examples, quoted(name)) {
		f.Examples = append(f.Examples, quoted(name))
	}
	all[what.code] = f
}

// sortedValues never returns nil, which would be null in JSON.
func sortedValues[V any](m map[string]V) []V {
	values := make([]V, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[name])
	}
	return values
}

// Report may be called once Next has returned io.EOF.
func (s *Source) Report() Report {
	t := s.tally
	r := Report{Types: sortedValues(t.types), Rows: t.rows, Vanished: t.vanished, LeftOut: sortedValues(t.leftOut),
		Limited: sortedValues(t.limited), GatewayFlags: []string{}, Written: "no", Warnings: []string{}}
	if t.types[kindHash].Keys > 0 {
		r.GatewayFlags = append(r.GatewayFlags, "--hashes")
	}
	const procedure = "For an exact copy, stop the writers, run the build, and start them on the gateway"
	for _, server := range s.servers {
		r.Servers = append(r.Servers, server.String())
		if w := server.writes; len(w.seen) > 0 {
			r.Written = "yes"
			r.warn("%s was written to during the scan (%s, in any database), so the rows may lack those writes "+
				"or mix old and new fields. %s", server, strings.Join(w.seen, ", "), procedure)
		} else if w.unknown != "" && r.Written != "yes" {
			r.Written = "unknown"
			r.warn("it is unknown whether %s was written to during the scan: %s. %s", server, w.unknown, procedure)
		}
		r.warnOfServer(server)
	}
	if t.rows == 0 {
		r.warn("no rows were found: check the address and the number of the database")
	}
	r.warnOfClients(s.servers)
	return r
}

func (r *Report) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *Report) warnOfServer(s *server) {
	if s.before.info["uptime_in_seconds"] == "" {
		r.warn("%s refuses INFO, so other databases with keys, or a replica that lacks keys, go unnoticed: give the user +info", s)
	}
	var others []string
	for _, field := range slices.Sorted(maps.Keys(s.before.info)) {
		if db, found := strings.CutPrefix(field, "db"); found && db != fmt.Sprint(s.DB) && s.before.number(field, "keys") > 0 {
			others = append(others, fmt.Sprintf("database %s (%s)", db, units.Plural(s.before.number(field, "keys"), "key")))
		}
	}
	if len(others) > 0 {
		r.warn("only %s was read, and not %s: build a dataset and a table for each", s, strings.Join(others, ", "))
	}
}

// warnOfClients names what the applications may need besides the data.
func (r *Report) warnOfClients(servers []*server) {
	first := servers[0]
	if first.before.nodes != nil {
		r.warn("the gateway is a single server to its clients: turn their cluster mode off")
	}
	if first.DB != 0 {
		r.warn("the clients select database %d: add --database %[1]d=TABLE to the gateway's flags, or change them to database 0. Its --table may name the same table", first.DB)
	}
	if info := first.before.info; cmp.Or(info["maxmemory"], "0") != "0" && info["maxmemory_policy"] != "noeviction" {
		r.warn("Redis evicts keys (%s), but Pegasus does not: give them an expiry, or the table a default_ttl", info["maxmemory_policy"])
	}
	used := func(commands ...string) bool {
		return slices.ContainsFunc(servers, func(s *server) bool {
			return slices.ContainsFunc(commands, func(command string) bool { return s.before.calls(command) > 0 })
		})
	}
	if used("hset", "hmset", "hsetnx", "hincrby", "hsetex") && len(r.GatewayFlags) == 0 {
		r.warn("clients have used hashes, although none was found: if the application does, add --hashes to the gateway's flags")
	}
	if used("geoadd") {
		r.warn("clients have used GEOADD: if the application does, the gateway needs --geo-table")
	}
	if used("mset", "exec") {
		r.warn("clients have used MSET or MULTI: if they do so on several keys, add --atomic-per-key to the gateway's flags")
	}
	if used("rename", "renamenx") {
		r.warn("clients have used RENAME: if the application does, add --atomic-per-key to the gateway's flags")
	}
	if used("flushdb", "flushall") {
		r.warn("clients have used FLUSHDB or FLUSHALL: if the application does, add --allow-flush to the gateway's flags")
	}
	if refused := slices.DeleteFunc(gateway.Unsupported(), func(command string) bool { return !used(command) }); len(refused) > 0 {
		r.warn("clients have used commands that the gateway refuses: %s", strings.ToUpper(strings.Join(refused, ", ")))
	}
}
