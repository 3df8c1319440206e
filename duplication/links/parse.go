package links

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// MaxFileBytes bounds a file of links.
const MaxFileBytes = 4 << 20

// Error is one complaint about a file.
type Error struct {
	File         string
	Line, Column int    // from 1; 0 = the file as a whole
	Field        string // links[2].kafka; for a syntax error, the last key before it or ""
	Problem      string // what is wrong and what to do
}

func (e *Error) Error() string {
	at := e.File
	if e.Line > 0 {
		at = fmt.Sprintf("%s:%d:%d", e.File, e.Line, e.Column)
	}
	if e.Field == "" {
		return at + ": " + e.Problem
	}
	return at + ": " + e.Field + ": " + e.Problem
}

// Parse reads a file of links, fills in defaults, and checks everything that can be told from the file alone. name stands in errors. The
// error joins an *Error for each complaint, in the order of the file; the file is nil then.
func Parse(name string, data []byte) (_ *File, err error) {
	defer func() {
		// The YAML library panics on some of what is no good YAML: a tag without a value where a list belongs, in v1.19.2.
		if p := recover(); p != nil {
			err = &Error{File: name, Problem: fmt.Sprintf("invalid YAML: %v", p)}
		}
	}()
	if len(data) > MaxFileBytes {
		return nil, &Error{File: name, Problem: fmt.Sprintf("the file has %d bytes, more than the limit of %d", len(data), MaxFileBytes)}
	}
	f := new(File)
	doc, err := decodeFile(data, f)
	if err != nil {
		return nil, syntaxError(name, err)
	}
	c := checker{name: name, doc: doc, file: f}
	if len(doc.Docs) > 1 {
		c.add("", "%d YAML documents, want one", len(doc.Docs))
		at := doc.Docs[1].Body.GetToken().Position
		c.found[0].Line, c.found[0].Column = at.Line, at.Column
	}
	c.check()
	if len(c.found) > 0 {
		slices.SortStableFunc(c.found, func(a, b *Error) int { return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column)) })
		errs := make([]error, len(c.found))
		for i, e := range c.found {
			errs[i] = e
		}
		return nil, errors.Join(errs...)
	}
	return f, nil
}

// syntaxError keeps place and message of an error of the YAML library.
func syntaxError(name string, err error) error {
	if value, ok := errors.AsType[*yamltext.Error](err); ok {
		return &Error{File: name, Line: value.Line, Column: value.Column, Field: value.Key, Problem: value.Problem}
	}
	var at yaml.Error
	if !errors.As(err, &at) {
		return &Error{File: name, Problem: err.Error()}
	}
	e := &Error{File: name, Problem: at.GetMessage()}
	if t := at.GetToken(); t != nil {
		e.Line, e.Column = t.Position.Line, t.Position.Column
	}
	return e
}

type checker struct {
	name  string
	doc   *ast.File
	file  *File
	found []*Error
}

// add complains about a field, links[2].kafka.
func (c *checker) add(field, format string, args ...any) {
	e := &Error{File: c.name, Field: field, Problem: fmt.Sprintf(format, args...)}
	if t := c.find(field); t != nil {
		e.Line, e.Column = t.Position.Line, t.Position.Column
	}
	c.found = append(c.found, e)
}

// find is where a field stands, or the nearest thing around it that is there.
func (c *checker) find(field string) *token.Token {
	for field != "" && c.doc != nil {
		if path, err := yaml.PathString("$." + field); err == nil {
			if node, err := path.FilterFile(c.doc); err == nil && node != nil {
				return node.GetToken()
			}
		}
		i := max(strings.LastIndexByte(field, '.'), strings.LastIndexByte(field, '['))
		field = field[:max(i, 0)]
	}
	return nil
}

func (c *checker) check() {
	clusters := map[string]string{}
	ids := map[string]string{}
	kafkas := map[string]string{}
	names := map[string]string{}
	for i := range c.file.Clusters {
		c.cluster(fmt.Sprintf("clusters[%d]", i), &c.file.Clusters[i], clusters, ids)
	}
	for i := range c.file.Kafka {
		at := fmt.Sprintf("kafka[%d]", i)
		c.kafka(at, &c.file.Kafka[i], kafkas)
		if beside := c.file.Kafka[i].At; beside != "" && beside != thirdSite && clusters[beside] == "" {
			c.add(at+".at", "there is no cluster %q: name one, or %s", beside, thirdSite)
		}
	}
	for i := range c.file.Links {
		at := fmt.Sprintf("links[%d]", i)
		c.link(at, &c.file.Links[i], names)
		c.references(at, &c.file.Links[i], clusters, kafkas)
	}
	for i := range c.file.Feeds {
		c.feed(fmt.Sprintf("feeds[%d]", i), &c.file.Feeds[i], names, clusters, kafkas)
	}
	c.witnesses()
	c.pairs(clusters, kafkas)
	if len(c.found) == 0 {
		c.topologyWithPairs()
		c.feedTopics()
	}
}

// unique complains about a name that is missing, malformed or taken, and takes it.
func (c *checker) unique(field, value string, taken map[string]string) {
	other, is := taken[value]
	switch {
	case value == "":
		c.add(field, "is required")
	case is:
		c.add(field, "%q is already the name of %s", value, other)
	case strings.Trim(value, nameChars) != "":
		c.add(field, "%q: use letters, digits, dots, dashes and underscores", value)
	default:
		taken[value] = strings.TrimSuffix(field, ".name")
	}
}

const nameChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

func (c *checker) addresses(field string, list []string) {
	if len(list) == 0 {
		c.add(field, "is required: at least one HOST:PORT")
	}
	for i, a := range list {
		c.address(fmt.Sprintf("%s[%d]", field, i), a)
	}
}

func (c *checker) address(field, a string) {
	host, port, err := net.SplitHostPort(a)
	if n, perr := strconv.Atoi(port); err != nil || perr != nil || host == "" || n < 1 || n > 65535 {
		c.add(field, "%q is not HOST:PORT", a)
	}
}

func (c *checker) cluster(at string, x *Cluster, names, ids map[string]string) {
	c.unique(at+".name", x.Name, names)
	if x.ID < 1 || x.ID > 127 {
		c.add(at+".id", "%d, want 1 to 127", x.ID)
	} else if id := strconv.Itoa(int(x.ID)); ids[id] != "" {
		c.add(at+".id", "%d is already the id of %s", x.ID, ids[id])
	} else {
		ids[id] = at
	}
	c.addresses(at+".meta", x.Meta)
	if x.NodeCA != "" {
		c.nodeCA(at, x)
		return
	}
	c.tls(at+".tls", &x.TLS)
	if x.TLS.SystemRoots {
		c.add(at+".tls.system_roots", "is only for Kafka: set ca_file to the CA that signs this cluster's nodes")
	} else if x.TLS.On() && x.TLS.CAFile == "" {
		c.add(at+".tls", "ca_file is required: the CA that signed the other side's certificate")
	}
	c.secret(at+".token", x.Token)
	if x.Secured && (!x.TLS.On() || !x.Token.Set() && x.TLS.CertFile == "") {
		c.add(at+".secured", "needs tls.ca_file, and a token or tls.cert_file whose owner has the role link-peer at that cluster")
	}
}

func (c *checker) tls(at string, x *TLS) {
	if (x.CertFile == "") != (x.KeyFile == "") {
		c.add(at, "set both cert_file and key_file, or neither")
	}
}

func (c *checker) secret(at string, s Secret) {
	if s.File != "" && s.Env != "" {
		c.add(at, "file and env are both set, want one")
	}
}

func (c *checker) kafka(at string, x *Kafka, names map[string]string) {
	c.unique(at+".name", x.Name, names)
	c.addresses(at+".brokers", x.Brokers)
	c.tls(at+".tls", &x.TLS)
	if x.TLS.On() && x.TLS.CAFile == "" && !x.TLS.SystemRoots {
		c.add(at+".tls", "ca_file is required: the CA that signed the brokers' certificates; or set system_roots: true")
	}
	c.sasl(at+".sasl", x)
}

// link fills in the defaults of a link and checks its own fields.
func (c *checker) link(at string, x *Link, names map[string]string) {
	c.unique(at+".name", x.Name, names)
	for field, v := range map[string]string{".table": x.Table, ".from": x.From, ".to": x.To, ".kafka": x.Kafka} {
		if v == "" {
			c.add(at+field, "is required")
		}
	}
	if x.From == x.To && x.From != "" {
		c.add(at+".to", "%q is also the source: name another cluster", x.To)
	}
	x.RemoteTable = cmp.Or(x.RemoteTable, x.Table)
	x.Direction = cmp.Or(x.Direction, OneWay)
	x.Mode = cmp.Or(x.Mode, Fresh)
	if x.Mode == Consistent {
		x.CutEvery = cmp.Or(x.CutEvery, 5*time.Second)
		between(c, at+".cut_every", x.CutEvery, time.Second, time.Hour) // a step takes some seconds
	} else if x.CutEvery != 0 {
		c.add(at+".cut_every", "needs mode: consistent")
	}
	x.OnExisting = cmp.Or(x.OnExisting, Refuse)
	x.Fence = cmp.Or(x.Fence, BestEffort)
	x.FenceTimeout = cmp.Or(x.FenceTimeout, 10*time.Second)
	x.Topic = cmp.Or(x.Topic, "pegasus."+x.From+"."+x.Table)
	if x.BothWays() {
		x.ReverseKafka = cmp.Or(x.ReverseKafka, x.Kafka)
		x.ReverseTopic = cmp.Or(x.ReverseTopic, "pegasus."+x.To+"."+x.RemoteTable)
		c.topic(at+".reverse_topic", x.ReverseTopic)
	} else if x.ReverseKafka != "" || x.ReverseTopic != "" {
		c.add(at, "reverse_kafka and reverse_topic need direction: both or standby")
	}
	c.publishing(at, x)
	c.oneOf(at+".direction", string(x.Direction), string(OneWay), string(Both), string(Standby))
	c.oneOf(at+".mode", string(x.Mode), string(Fresh), string(Consistent))
	c.oneOf(at+".on_existing", string(x.OnExisting), string(Refuse), string(Replace), string(Merge), string(Restored))
	c.oneOf(at+".fence", string(x.Fence), string(BestEffort), string(Strict))
	between(c, at+".fence_timeout", x.FenceTimeout, 5*time.Second, time.Hour) // it is renewed every second, through two clusters
	if x.VerifyEvery != 0 {
		between(c, at+".verify_every", x.VerifyEvery, time.Minute, 5*24*time.Hour) // what a job has found is kept for a week: the next has to end by then
	}
	if err := blob.CheckURL(x.SeedFrom); x.SeedFrom != "" && err != nil {
		c.add(at+".seed_from", "%v", err)
	}
	if x.Direction == Both && x.Mode == Consistent {
		c.add(at+".mode", "consistent needs a one-way link or direction: standby: the rows of a second writer belong to no consistent point")
	}
	if x.Direction == Both && x.Fence == Strict {
		c.add(at+".fence", "strict needs a single writable side: use direction: standby or one-way")
	}
	if x.BothWays() && x.OnExisting == Replace {
		c.add(at+".on_existing", "replace needs a one-way link: otherwise both sides would replace each other's rows")
	}
	if !x.BothWays() && x.OnExisting == Restored {
		c.add(at+".on_existing", "restored needs a two-way link: on a one-way link, use replace")
	}
}

// publishing fills in and checks the settings of a stream to a topic.
func (c *checker) publishing(at string, x *Link) {
	x.ReplicationFactor = cmp.Or(x.ReplicationFactor, 3)
	x.MinInSync = cmp.Or(x.MinInSync, min(2, x.ReplicationFactor))
	x.BatchBytes = cmp.Or(x.BatchBytes, 1<<20)
	x.Linger = cmp.Or(x.Linger, 20*time.Millisecond)
	x.Compression = cmp.Or(x.Compression, "zstd")
	x.RetainBytes = cmp.Or(x.RetainBytes, 10<<30)
	x.RetainTime = cmp.Or(x.RetainTime, 24*time.Hour)
	c.oneOf(at+".compression", string(x.Compression), "none", "gzip", "snappy", "lz4", "zstd")
	between(c, at+".replication_factor", x.ReplicationFactor, 1, 32)
	between(c, at+".min_in_sync", x.MinInSync, 1, x.ReplicationFactor)
	between(c, at+".batch_bytes", x.BatchBytes, 1<<10, 64<<20)
	between(c, at+".linger", x.Linger, 0, time.Second)
	between(c, at+".retain_bytes", x.RetainBytes, 1<<20, 1<<50)
	between(c, at+".retain_time", x.RetainTime, time.Minute, 365*24*time.Hour)
	between(c, at+".rate_bytes", x.RateBytes, 0, 1<<40)
	c.topic(at+".topic", x.Topic)
	for i, p := range x.HashKeyPrefixes {
		if p == "" {
			c.add(fmt.Sprintf("%s.hash_key_prefixes[%d]", at, i), "is empty: omit the list to duplicate all rows")
		}
	}
}

func (c *checker) topic(field, name string) {
	if len(name) > 249 || strings.Trim(name, nameChars) != "" || name == "." || name == ".." {
		c.add(field, "%q is not a valid topic name: use at most 249 letters, digits, dots, dashes and underscores", name)
	}
}

// oneOf complains about a word that is none of those to choose from.
func (c *checker) oneOf(field, v string, words ...string) bool {
	ok := slices.Contains(words, v)
	if !ok {
		c.add(field, "%q is not one of %s", v, strings.Join(words, ", "))
	}
	return ok
}

func between[T cmp.Ordered](c *checker, field string, v, low, high T) {
	if v < low || v > high {
		c.add(field, "%v, want %v to %v", v, low, high)
	}
}

// known complains about a name that the file does not define.
func (c *checker) known(field, name, kind string, in map[string]string) {
	if _, ok := in[name]; name != "" && !ok {
		c.add(field, "there is no %s %q in this file", kind, name)
	}
}

// thirdSite is the Kafka.At of brokers that are at the site of no cluster.
const thirdSite = "third-site"

// references checks what a link names.
func (c *checker) references(at string, x *Link, clusters, kafkas map[string]string) {
	c.known(at+".from", x.From, "cluster", clusters)
	c.known(at+".to", x.To, "cluster", clusters)
	c.known(at+".kafka", x.Kafka, "kafka", kafkas)
	c.known(at+".reverse_kafka", x.ReverseKafka, "kafka", kafkas)
	survives := func(kafka, source string) bool {
		_, known := kafkas[kafka]
		return x.Mode != Consistent || !known || cmp.Or(c.file.kafka(kafka).At, source) != source
	}
	const needs = "consistent needs a Kafka that survives the loss of %s, so that %s can reach its next consistent point: " +
		"if %s is at that site or a third one, say so (at: %[2]s or at: " + thirdSite + ", in its entry); otherwise name another as %[4]s, or use mode: fresh"
	if !survives(x.Kafka, x.From) {
		c.add(at+".mode", needs, x.From, x.To, x.Kafka, "kafka")
	} else if x.Direction == Standby && !survives(x.ReverseKafka, x.To) {
		c.add(at+".mode", "after a switchover, "+needs, x.To, x.From, x.ReverseKafka, "reverse_kafka")
	}
}
