package rest

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// expiresHeader has a row's expiry in seconds since 1970. Expires would instruct caches.
const expiresHeader = "Pegasus-Expires"

// maxTTL is that of the SDK, in seconds.
const maxTTL = 40 * 365 * 24 * 3600

// ttl is in seconds.
type ttl = optional[integer]

func durationOf(seconds ttl) (time.Duration, error) {
	if seconds.given && (seconds.value < 1 || seconds.value > maxTTL) {
		return 0, fail(codeInvalid, "ttl %d: want 1 to %d seconds, or no ttl", seconds.value, maxTTL)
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
	hashKey, sortKey, lifetime := values[0], values[1], values[2]
	if !hashKey.given {
		return q, errNoHashKey
	}
	if q.hashKey, q.sortKey = []byte(hashKey.value), []byte(sortKey.value); !lifetime.given {
		return q, nil
	}
	seconds, err := strconv.ParseInt(lifetime.value, 10, 64)
	if err != nil {
		return q, fail(codeInvalid, "ttl %.40q: want whole seconds", lifetime.value)
	}
	q.ttl, err = durationOf(ttl{integer(seconds), true})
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
		if strong := strings.TrimPrefix(tag, "W/"); tag != "*" && (len(strong) < 2 || strong[0] != '"' || strong[len(strong)-1] != '"') {
			return fail(codeInvalid, "%.100q is no entity tag: send * or the row's ETag, with its quotes", tag)
		}
	}
	if k.set() && len(q.hashKey) == 0 {
		return errNoVersion
	}
	return nil
}

func etagOf(row *client.Current) string {
	return `"` + strconv.FormatUint(uint64(row.Version), 16) + `"`
}

func lists(tags []string, row *client.Current, prefix string) bool {
	return tags != nil && row.Value != nil && (slices.Contains(tags, "*") || slices.Contains(tags, etagOf(row)) || slices.Contains(tags, prefix+etagOf(row)))
}

func (k condition) matches(row *client.Current) bool {
	return k.match == nil || lists(k.match, row, "")
}

func (k condition) excludes(row *client.Current) bool { return lists(k.noneMatch, row, "W/") }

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
		err = c.table.Update(c.ctx, q.hashKey, q.sortKey, func(found *client.Current) (bool, error) { row = *found; return false, nil })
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
	if row.Version != 0 {
		c.header.Set("Etag", etagOf(&row))
	}
	if !row.Expires.IsZero() {
		c.header.Set(expiresHeader, strconv.FormatInt(row.Expires.Unix(), 10))
	}
	if c.status = http.StatusNotModified; !k.excludes(&row) {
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
	case !k.set():
		return c.table.Set(c.ctx, q.hashKey, q.sortKey, c.body, client.WithTTL(q.ttl))
	}
	return c.replaceIf(&q, k, append([]byte{}, c.body...))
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
	return c.table.Update(c.ctx, q.hashKey, q.sortKey, func(row *client.Current) (bool, error) {
		if !k.matches(row) || k.excludes(row) {
			return false, errConditionFailed
		}
		if row.Value, row.Expires = value, (time.Time{}); q.ttl != 0 {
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

type incrementRequest struct {
	key
	By  optional[integer] `json:"by"`
	TTL ttl               `json:"ttl"`
}

func increment(c *call, q *incrementRequest) error {
	lifetime, err := durationOf(q.TTL)
	if err != nil {
		return err
	} else if q.HashKey == nil {
		return errNoHashKey
	}
	sum, err := c.table.Incr(c.ctx, q.HashKey, q.SortKey, int64(q.By.or(1)), client.WithTTL(lifetime))
	if failed, ok := errors.AsType[*client.Error](err); ok && failed.Attempt > 0 && !failed.Unknown && errors.Is(err, client.ErrInvalid) {
		return fail(codeNotAnInteger, "the value is not an integer, or the sum does not fit into 64 bits")
	} else if err != nil {
		return err
	}
	return c.reply(struct {
		Value int64 `json:"value"`
	}{sum})
}
