package linkplan

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// storedPair is admin.PairPart.Config.
type storedPair struct {
	File      json.RawMessage `json:"file"` // see PairFile
	WitnessID string          `json:"witness_id,omitempty"`
}

// PairConfig is a pair's entry of the links file, as one of its clusters sees it.
type PairConfig struct {
	File      *links.File
	Entry     *links.Pair
	site      string
	witnessID string
}

// ParsePair reads the configuration that a cluster stores.
func ParsePair(part *admin.PairPart) (*PairConfig, error) {
	var stored storedPair
	if err := json.Unmarshal(part.Config, &stored); err != nil {
		return nil, fmt.Errorf("read the settings of pair %s: %w", part.Name, err)
	}
	f, err := links.Parse("the settings of pair "+part.Name, stored.File)
	if err != nil {
		return nil, err
	}
	c := &PairConfig{File: f, Entry: f.PairOf(part.Site), site: part.Site, witnessID: stored.WitnessID}
	if c.Entry == nil || c.Remote().Name != part.Remote {
		return nil, fmt.Errorf("the settings of pair %s are not about clusters %s and %s: repeat pegasus site pair", part.Name, part.Site, part.Remote)
	}
	return c, nil
}

// Cluster returns the entry of either cluster.
func (c *PairConfig) Cluster(name string) *links.Cluster {
	return &c.File.Clusters[slices.IndexFunc(c.File.Clusters, func(o links.Cluster) bool { return o.Name == name })]
}

// Remote returns the entry of the other cluster.
func (c *PairConfig) Remote() *links.Cluster {
	if c.site == c.Entry.From {
		return c.Cluster(c.Entry.To)
	}
	return c.Cluster(c.Entry.From)
}

// sample returns a link with the pair's settings and their defaults.
func (c *PairConfig) sample() (*links.Link, error) {
	f, err := c.File.PairLink(c.Entry, links.Link{Name: c.Entry.Name, Table: c.Entry.Name, From: c.Entry.From})
	if err != nil {
		return nil, err
	}
	return &f.Links[0], nil
}

// part returns what the cluster stores. k is the sample.
func (c *PairConfig) part(k *links.Link) (*admin.PairPart, error) {
	x := c.Entry
	file, fileErr := PairFile(c.File, x)
	config, err := json.Marshal(storedPair{file, c.witnessID})
	exclude := slices.Compact(slices.Sorted(slices.Values(x.Exclude)))
	return &admin.PairPart{
		Name: x.Name, Site: c.site, Remote: c.Remote().Name, First: x.From, Exclude: exclude, ActiveActive: k.Direction == links.Both,
		Strict: k.Fence == links.Strict, BackupTo: x.BackupTo[c.site], Config: config,
		Terms: pairing.Hash(x.Name, x.From, x.To, exclude, k.Direction, k.Kafka, k.ReverseKafka, k.Mode, k.Fence, k.FenceTimeout, c.witnessID),
	}, errors.Join(fileErr, err)
}

// PairFile returns a links file, in JSON, with only a pair and the entries that it names.
func PairFile(f *links.File, x *links.Pair) (json.RawMessage, error) {
	w := written{Clusters: slices.DeleteFunc(slices.Clone(f.Clusters), func(c links.Cluster) bool { return c.Name != x.From && c.Name != x.To })}
	if err := w.addPair(f, x); err != nil {
		return nil, err
	}
	return json.Marshal(w)
}

func (w *written) addPair(f *links.File, x *links.Pair) error {
	for _, k := range f.Kafka {
		if k.Name == x.Kafka || k.Name == x.ReverseKafka {
			w.addKafka(k)
		}
	}
	if witness := f.Witness(&links.Link{Witness: x.Witness}); witness != nil {
		config, _ := json.Marshal(witness) // plain fields
		w.Witnesses = append(w.Witnesses, config)
	}
	entry, err := yamltext.Marshal(x)
	if err == nil {
		entry, err = yamltext.ToJSON(entry)
	}
	w.Pairs = append(w.Pairs, entry)
	return err
}
