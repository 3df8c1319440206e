package app

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/basics/timetext"
)

// ParseEnvs reads NAME=VALUE pairs.
func ParseEnvs(pairs []string) (map[string]string, error) {
	envs := map[string]string{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return nil, Usagef("%q is not NAME=VALUE", pair)
		}
		value, err := storedEnv(name, value)
		if err != nil {
			return nil, Preconditionf("%s: %v", name, err) // as when the cluster refuses a value
		}
		envs[name] = value
	}
	return envs, nil
}

// storedEnv converts a duration or time to the seconds that the table setting stores. Other
// settings and plain numbers stay as they are.
func storedEnv(name, value string) (string, error) {
	if _, err := strconv.ParseInt(value, 10, 64); err == nil {
		return value, nil
	}
	switch name {
	case env.DefaultTTL:
		d, err := timetext.Duration(value)
		if err == nil && d%time.Second != 0 {
			err = errors.New("the TTL must be whole seconds")
		}
		return strconv.FormatInt(int64(d/time.Second), 10), err
	case env.CompactOnce:
		opts := timetext.Options{Zone: time.Local}
		if value == "now" { // but no ages: 2h could be taken to mean two hours from now
			opts.Now = time.Now()
		}
		t, err := timetext.Time(value, opts)
		return strconv.FormatInt(t.Unix(), 10), err
	}
	return value, nil
}
