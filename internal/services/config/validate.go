package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/bytesize"
)

// ErrNotSet is wrapped by the complaint about a required key.
var ErrNotSet = errors.New("is not set")

// complaints collects what is wrong, so that one run shows all of it.
type complaints []error

func (c *complaints) add(key, format string, args ...any) {
	*c = append(*c, keyError{key, fmt.Errorf(format, args...)})
}

// keyError is a complaint about one key.
type keyError struct {
	key string
	err error
}

func (e keyError) Error() string { return e.key + ": " + e.err.Error() }
func (e keyError) Unwrap() error { return e.err }

func (c *complaints) addError(key string, err error) {
	if err != nil {
		c.add(key, "%w", err)
	}
}

func (c complaints) err() error { return errors.Join(c...) }

// checkTags checks every key against the required, oneof, min and max tags of its field.
func (c *complaints) checkTags(cfg any) {
	for _, f := range Fields(cfg) {
		if f.Required && (f.value.IsZero() || f.value.Kind() == reflect.Slice && f.value.Len() == 0) {
			c.addError(f.Key, ErrNotSet)
			continue
		}
		c.checkOneOf(f)
		c.checkRange(f)
	}
}

func (c *complaints) checkOneOf(f Field) {
	set := strings.Fields(f.tag.Get("oneof"))
	if len(set) == 0 {
		return
	}
	given, isList := f.value.Interface().([]string)
	if !isList {
		given = []string{f.value.String()}
	}
	for _, value := range given {
		if !slices.Contains(set, value) {
			c.add(f.Key, "%q is not one of %s", value, strings.Join(set, ", "))
		}
	}
}

func (c *complaints) checkRange(f Field) {
	if takesAuto(f.tag) && isAuto(f.value) {
		return
	}
	value := number(f.value)
	if value == 0 && derived(f.tag) {
		return
	}
	if low := f.tag.Get("min"); low != "" && value < parseBound(f, low) {
		c.add(f.Key, "%s is below %s%s", f.Value(), low, f.autoHint())
	}
	if high := f.tag.Get("max"); high != "" && value > parseBound(f, high) {
		c.add(f.Key, "%s is above %s%s", f.Value(), high, f.autoHint())
	}
}

// number is the value of a field that can have a range.
func number(value reflect.Value) int64 {
	if value.CanUint() {
		return int64(value.Uint())
	}
	if value.CanInt() {
		return value.Int()
	}
	return 0
}

// parseBound reads a min or max tag in the unit of its field. A tag that cannot be read is a mistake in this package, and every
// test of it would find it.
func parseBound(f Field, bound string) int64 {
	var n int64
	var err error
	switch f.value.Interface().(type) {
	case time.Duration:
		var d time.Duration
		d, err = time.ParseDuration(bound)
		n = int64(d)
	case Size:
		var s Size
		s, err = bytesize.Parse(bound)
		n = int64(s)
	default:
		n, err = strconv.ParseInt(bound, 10, 64)
	}
	if err != nil {
		panic(fmt.Sprintf("tag of %s: %v", f.Key, err))
	}
	return n
}

// Validate joins every complaint, each starting with its key.
func (s Server) Validate() error {
	var found complaints
	found.checkTags(s)
	s.checkIdentity(&found)
	s.checkListeners(&found)
	s.checkMembers(&found)
	s.checkTiming(&found)
	s.checkLimits(&found)
	s.checkTLS(&found)
	s.checkSecurity(&found)
	s.S3.check(&found, "s3")
	return found.err()
}

var clusterName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

func (s Server) checkIdentity(found *complaints) {
	if name := s.Cluster.Name; name != "" && (len(name) > 63 || !clusterName.MatchString(name)) {
		found.add("cluster.name", "%q is not a valid name: use at most 63 lower-case letters, digits and inner hyphens", name)
	}
	if len(s.Node.Roles) == 0 {
		found.add("node.roles", "is empty: want meta, data or both")
	}
	dirs := map[string]bool{}
	for _, dir := range s.Node.DataDirs {
		clean := filepath.Clean(dir)
		switch {
		case dir == "":
			found.add("node.data_dirs", "an entry is empty")
		case dirs[clean]:
			found.add("node.data_dirs", "%s is given twice", dir)
		case strings.HasPrefix(clean, filepath.Clean(s.Node.DataDir)+string(filepath.Separator)):
			found.add("node.data_dirs", "%s is inside node.data_dir: list node.data_dir itself, or a directory on another disk", dir)
		}
		dirs[clean] = true
	}
	found.checkNames("node.labels", s.Node.Labels)
	found.checkNames("protocol.providers", s.Protocol.Providers)
}

// checkNames checks a list of NAME=VALUE.
func (c *complaints) checkNames(key string, list []string) {
	seen := map[string]bool{}
	for _, entry := range list {
		name, value, ok := strings.Cut(entry, "=")
		if !ok || name == "" || value == "" {
			c.add(key, "%q is not NAME=VALUE", entry)
		} else if seen[name] {
			c.add(key, "%s is given twice", name)
		}
		seen[name] = true
	}
}

func (s Server) checkMembers(found *complaints) {
	const key = "meta.members"
	self := false
	seen := map[string]bool{}
	for _, m := range s.Meta.Members {
		if m.ID == 0 {
			found.add(key, "%s has no id", m)
		}
		found.addError(key, checkAddress(m.Client))
		found.addError(key, checkAddress(m.Peer))
		for _, name := range []string{"id " + strconv.FormatUint(uint64(m.ID), 10), m.Client, m.Peer} {
			if seen[name] {
				found.add(key, "%s is given twice", name)
			}
			seen[name] = true
		}
		self = self || m.ID == s.Node.ID
	}
	if n := len(s.Meta.Members); n > 0 && n%2 == 0 {
		found.add(key, "%d members tolerate no more failures than %d: use an odd number", n, n-1)
	}
	if len(s.Meta.Members) > 0 && self != s.HasRole(RoleMeta) {
		found.add(key, "%s", selfComplaint(self, s.Node.ID))
	}
}

func selfComplaint(listed bool, id uint32) string {
	if listed {
		return fmt.Sprintf("lists node %d, which has no meta role (node.roles)", id)
	}
	return fmt.Sprintf("does not list node %d, which has the meta role (node.roles)", id)
}

func (s Server) checkTiming(found *complaints) {
	r := s.Raft
	if 3*r.HeartbeatTicks > r.ElectionTicks {
		found.add("raft.heartbeat_ticks", "%d: an election timeout of %d ticks must span three heartbeats, or one lost message triggers an election", r.HeartbeatTicks, r.ElectionTicks)
		return
	}
	// What is left of the election time-out after drift and a tick must outlast a heartbeat and its answer, or no lease is ever valid.
	lease := r.ElectionTicks*(100-r.LeaseDriftPercent)/100 - 1
	if lease <= r.HeartbeatTicks {
		found.add("raft.election_ticks", "%d ticks minus %d %% drift and one tick leave a lease of %d, too short for raft.heartbeat_ticks (%d) to renew",
			r.ElectionTicks, r.LeaseDriftPercent, lease, r.HeartbeatTicks)
	}
}

func (s Server) checkLimits(found *complaints) {
	// A write request travels in a frame with its header and its keys.
	const frameExtra = 64 << 10
	l := s.Limits
	if l.FrameBytes < l.WriteRequestBytes+frameExtra {
		found.add("limits.frame_bytes", "%s is too small: it must fit limits.write_request_bytes (%s) plus 64KiB", l.FrameBytes, l.WriteRequestBytes)
	}
}

func (s Server) checkTLS(found *complaints) {
	t := s.TLS
	any := t.CertFile != "" || t.KeyFile != "" || t.CAFile != ""
	if any && !t.Enabled() {
		found.add("tls", "only some of tls.cert_file, tls.key_file and tls.ca_file are set: set all three or none")
	}
	if len(s.Export.CertificateNames) > 0 && (s.Export.TokenFile == "" || !t.Enabled()) {
		found.add("export.certificate_names", "needs the tls files and export.token_file; without a token, every client is allowed")
	}
}
