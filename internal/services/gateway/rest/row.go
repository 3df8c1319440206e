package rest

import (
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/rowversion"
	"github.com/pegasuskv/pegasus/internal/services/gateway/numbers"
)

// expiresHeader has a row's expiry in seconds since 1970. Expires would instruct caches.
const expiresHeader = "Pegasus-Expires"

// maxTTL is in seconds.
const maxTTL = integer(numbers.MaxTTL / time.Second)

// ttl is in seconds.
type ttl = optional[integer]

func durationOf(field string, seconds ttl) (time.Duration, error) {
	if seconds.given && (seconds.value < 1 || seconds.value > maxTTL) {
		return 0, fail(codeInvalid, "%s %d: want 1 to %d seconds, or no %[1]s", field, seconds.value, maxTTL)
	}
	return time.Duration(seconds.value) * time.Second, nil
}

// rowQuery is the query of /v1/row.
type rowQuery struct {
	hashKey, sortKey []byte
	ttl              time.Duration
}

var rowParameters = [...]string{"hash_key", "sort_key", "ttl"}

func (c *call) rowQuery() (q rowQuery, err error) {
	names, values := rowParameters[:], [len(rowParameters)]optional[string]{}
	if c.request.Method != http.MethodPut {
		names = names[:2]
	}
	if err := parseQuery(c.request.URL.RawQuery, names, values[:]); err != nil {
		return q, err
	}
	hashKey := values[0]
	sortKey := values[1]
	lifetime := values[2]
	if !hashKey.given {
		return q, errNoHashKey
	}
	q.hashKey, q.sortKey = []byte(hashKey.value), []byte(sortKey.value)
	if !lifetime.given {
		return q, nil
	}
	seconds, err := strconv.ParseInt(lifetime.value, 10, 64)
	if err != nil {
		return q, fail(codeInvalid, "ttl %.40q: want whole seconds", lifetime.value)
	}
	q.ttl, err = durationOf("ttl", ttl{integer(seconds), true})
	return q, err
}

// parseQuery gives each of names its value. It refuses a semicolon, which some proxies take for a separator.
func parseQuery(query string, names []string, values []optional[string]) error {
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		name, value, _ := strings.Cut(pair, "=")
		name, badName := url.QueryUnescape(name)
		value, badValue := url.QueryUnescape(value)
		at := slices.Index(names, name)
		switch {
		case badName != nil || badValue != nil || strings.Contains(pair, ";"):
			return fail(codeInvalid, "%.100q has a semicolon or a bad escape: percent-encode the keys", pair)
		case at < 0 || values[at].given:
			return fail(codeInvalid, "parameter %.100q is unknown or repeated: use %s, and percent-encode the keys", name, strings.Join(names, ", "))
		}
		values[at] = optional[string]{value, true}
	}
	return nil
}

var (
	errNoHashKey       = fail(codeInvalid, "hash_key is required")
	errNotFound        = fail(codeNotFound, "the row does not exist, or has expired")
	errConditionFailed = fail(codeConditionFailed, "the row is not as If-Match or If-None-Match requires: read it again")
	errNoVersion       = fail(codeInvalid, "a row with an empty hash key has no ETag, and takes no condition")
)

// condition has the entity tags of If-Match and If-None-Match. Each list is nil without its header.
type condition struct{ match, noneMatch []string }

func conditionOf(r *http.Request) condition {
	tags := func(header string) (list []string) {
		for _, line := range r.Header[header] {
			for tag := range strings.SplitSeq(line, ",") {
				list = append(list, strings.TrimSpace(tag))
			}
		}
		return list
	}
	return condition{tags("If-Match"), tags("If-None-Match")}
}

func (k condition) set() bool { return k.match != nil || k.noneMatch != nil }

// check refuses a tag without its quotes, which would never match.
func (k condition) check(q *rowQuery) error {
	for _, tag := range slices.Concat(k.match, k.noneMatch) {
		if tag != "*" && !isEntityTag(tag) {
			return fail(codeInvalid, "%.100q is no entity tag: send * or the row's ETag, with its quotes", tag)
		}
	}
	if k.set() && len(q.hashKey) == 0 {
		return errNoVersion
	}
	return nil
}

func isEntityTag(tag string) bool {
	strong := strings.TrimPrefix(tag, "W/")
	return len(strong) >= 2 && strong[0] == '"' && strong[len(strong)-1] == '"'
}

func etagOf(version int64) string {
	return `"` + strconv.FormatUint(uint64(version), 16) + `"`
}

// setETag describes a row that was read or written. version is 0 after a delete, or a write to a node of 0.4.0.
func (c *call) setETag(hashKey []byte, version int64) {
	if version != 0 && len(hashKey) > 0 {
		c.header.Set("Etag", etagOf(version))
	}
}

// reportVersion prepares the call for a write of one row. After the write, done sets the row's ETag.
func (c *call) reportVersion(hashKey []byte) (done func()) {
	ctx, written := rowversion.With(c.ctx)
	c.ctx = ctx
	return func() { c.setETag(hashKey, written.Version) }
}

// proxiedTag matches a tag of this gateway, also after a proxy has compressed the response and so has made
// the tag weak, or appended its coding. The tag still names exactly one version of the row, and a client
// behind that proxy never sees another form.
var proxiedTag = regexp.MustCompile(`^(?:W/)?"([0-9a-f]+)(?:--?(?:gzip|br|zstd|deflate))?"$`)

// lists reports whether a row exists, and has one of the tags.
func lists(tags []string, row *client.Current) bool {
	return row.Value != nil && slices.ContainsFunc(tags, func(tag string) bool {
		return tag == "*" || proxiedTag.ReplaceAllString(tag, `"$1"`) == etagOf(row.Version)
	})
}

func (k condition) matches(row *client.Current) bool { return k.match == nil || lists(k.match, row) }

func (k condition) excludes(row *client.Current) bool { return lists(k.noneMatch, row) }

// current reads a row with its version and expiry. hashKey must not be empty.
func (c *call) current(hashKey, sortKey []byte) (row client.Current, err error) {
	err = c.table.Update(c.ctx, hashKey, sortKey, func(found *client.Current) (bool, error) {
		row = *found
		return false, nil
	})
	return row, err
}

func (c *call) conditionalQuery() (rowQuery, condition, error) {
	q, err := c.rowQuery()
	k := conditionOf(c.request)
	if err == nil {
		err = k.check(&q)
	}
	return q, k, err
}

var octetStream, attachment = []string{"application/octet-stream"}, []string{"attachment"}

func getRow(c *call) error {
	q, k, err := c.conditionalQuery()
	if err != nil {
		return err
	}
	var row client.Current
	if len(q.hashKey) == 0 {
		row.Value, err = c.table.Get(c.ctx, nil, q.sortKey)
	} else {
		row, err = c.current(q.hashKey, q.sortKey)
	}
	if failed, ok := errors.AsType[*client.Error](err); ok {
		failed.Op = "get"
	}
	switch {
	case err != nil && !errors.Is(err, client.ErrNotFound):
		return err
	case row.Value == nil:
		return errNotFound
	case !k.matches(&row):
		return errConditionFailed
	}
	c.setETag(q.hashKey, row.Version)
	if !row.Expires.IsZero() {
		c.header.Set(expiresHeader, strconv.FormatInt(row.Expires.Unix(), 10))
	}
	c.status = http.StatusNotModified
	if !k.excludes(&row) {
		c.header["Content-Type"], c.header["Content-Disposition"] = octetStream, attachment // (H3)
		c.status, c.answer = http.StatusOK, row.Value
	}
	return nil
}

func putRow(c *call) error {
	q, k, err := c.conditionalQuery()
	switch {
	case err != nil:
		return err
	case c.request.Header.Get("Content-Range") != "":
		return fail(codeInvalid, "a PUT replaces the whole value: send it without Content-Range")
	case c.request.Header.Get(expiresHeader) != "":
		return fail(codeInvalid, "%s is only for responses: give the lifetime in seconds with the parameter ttl", expiresHeader)
	case k.set():
		return c.replaceIf(&q, k, present(c.body))
	}
	defer c.reportVersion(q.hashKey)()
	return c.table.Set(c.ctx, q.hashKey, q.sortKey, c.body, client.WithTTL(q.ttl))
}

func deleteRow(c *call) error {
	q, k, err := c.conditionalQuery()
	switch {
	case err != nil:
		return err
	case len(c.body) > 0:
		return fail(codeInvalid, "a DELETE has no body: name the row in the query")
	case !k.set():
		return c.table.Delete(c.ctx, q.hashKey, q.sortKey)
	}
	return c.replaceIf(&q, k, nil)
}

// replaceIf deletes the row if value is nil.
func (c *call) replaceIf(q *rowQuery, k condition, value []byte) error {
	defer c.reportVersion(q.hashKey)()
	return c.table.Update(c.ctx, q.hashKey, q.sortKey, func(row *client.Current) (bool, error) {
		if !k.matches(row) || k.excludes(row) {
			return false, errConditionFailed
		}
		row.Value, row.Expires = value, time.Time{}
		if q.ttl != 0 {
			row.Expires = row.Now.Add(q.ttl)
		}
		return true, nil
	})
}

// key names a row in JSON.
type key struct {
	HashKey blob `json:"hash_key"`
	SortKey blob `json:"sort_key"`
}
