package config

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/roster"
)

// followedSuffix names the file beside that of the contexts. Commands write it without being asked to,
// and earlier releases would refuse its keys, so it is a file of its own.
const followedSuffix = ".members"

// Followed is what commands have learned of the members of a context's cluster.
type Followed struct {
	roster.Roster
	// Written is Context.Meta in the file of contexts. If that changes, the entry is void.
	Written []string `json:"written"`
	// NotBefore delays the next request for the members, after one that has kept a command waiting.
	NotBefore time.Time `json:"not_before,omitzero"`
}

func readFollowed(contextsPath string) map[string]Followed {
	var all map[string]Followed
	if data, err := os.ReadFile(contextsPath + followedSuffix); err != nil || json.Unmarshal(data, &all) != nil || all == nil {
		return map[string]Followed{} // it is learned again
	}
	return all
}

// follow replaces the addresses of the contexts by those that were learned.
func (c *Contexts) follow(path string) {
	for name, f := range readFollowed(path) {
		context := c.Contexts[name]
		if len(context.Meta) == 0 || len(f.Addrs) == 0 || !slices.Equal(context.Meta, f.Written) {
			continue
		}
		if c.followed == nil {
			c.followed = map[string]Followed{}
		}
		context.Meta = f.Addrs
		c.Contexts[name], c.followed[name] = context, f
	}
}

// Followed returns what is known of the members of a context's cluster.
func (c Contexts) Followed(name string) Followed {
	meta := c.Contexts[name].Meta
	if f := c.followed[name]; slices.Equal(f.Addrs, meta) {
		return f
	}
	return Followed{Roster: roster.Roster{Addrs: meta}, Written: meta}
}

// StoreFollowed changes the entries of some contexts, and removes those that are zero.
func StoreFollowed(contextsPath string, changed map[string]Followed) error {
	all := readFollowed(contextsPath)
	before := len(all)
	for name, f := range changed {
		all[name] = f
		if len(f.Addrs) == 0 {
			delete(all, name)
		}
	}
	if before+len(all) == 0 {
		return nil
	}
	file, err := os.CreateTemp(filepath.Dir(contextsPath), ".members-*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(json.NewEncoder(file).Encode(all), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), contextsPath+followedSuffix)
}

// Saved records that the file of contexts now has the addresses of c. It forgets what was learned of a context
// that was given others, or removed.
func (c Contexts) Saved(contextsPath string) error {
	changed := map[string]Followed{}
	for name := range readFollowed(contextsPath) {
		f := c.Followed(name)
		f.Written = f.Addrs
		changed[name] = f
	}
	return StoreFollowed(contextsPath, changed)
}
