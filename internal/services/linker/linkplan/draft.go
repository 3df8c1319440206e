package linkplan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// Draft is a links file with one pair, which a command line edits by the keys of the file.
type Draft struct {
	Clusters  []links.Cluster   `json:"clusters"`
	Kafka     []map[string]any  `json:"kafka"`
	Witnesses []links.Witness   `json:"witnesses,omitempty"`
	Pairs     [1]map[string]any `json:"pairs"`
}

// StoredDraft returns the file of a cluster's pair.
func StoredDraft(part *admin.PairPart) (*Draft, error) {
	if _, err := ParsePair(part); err != nil {
		return nil, err
	}
	var stored struct{ File *Draft }
	err := json.Unmarshal(part.Config, &stored)
	return stored.File, err
}

// NewDraft returns the file of a new pair, without clusters. It has the settings of the best-fenced link that the pair
// adopts, so that pairing weakens no fence.
func NewDraft(from, to string, adopted []admin.Link) (*Draft, error) {
	d, entry := new(Draft), map[string]any{}
	if len(adopted) > 0 {
		k := slices.MaxFunc(adopted, func(a, b admin.Link) int { return cmp.Compare(fencing(&a), fencing(&b)) })
		file, err := FileOf(admin.Info{}, nil, []admin.Link{k}, nil)
		if err = cmp.Or(err, json.Unmarshal(file, d), json.Unmarshal(k.Spec, &entry)); err != nil {
			return nil, fmt.Errorf("read the settings of link %s: %w", k.Name, err)
		}
		if entry["from"] != from && entry["reverse_kafka"] != "" {
			entry["kafka"], entry["reverse_kafka"] = entry["reverse_kafka"], entry["kafka"]
		}
		maps.DeleteFunc(entry, func(key string, value any) bool {
			return !isPairKey(key) || key == "on_existing" || value == "" || value == string(links.OneWay)
		})
	}
	entry["name"] = from + "-" + to
	entry["from"] = from
	entry["to"] = to
	d.Clusters, d.Pairs[0] = nil, entry
	return d, nil
}

func fencing(k *admin.Link) int64 {
	if k.Witness != nil {
		return 2
	}
	return min(k.RoleMS, 1)
}

func isPairKey(key string) bool {
	return slices.ContainsFunc(reflect.VisibleFields(reflect.TypeFor[links.Pair]()), func(f reflect.StructField) bool {
		return strings.TrimSuffix(f.Tag.Get("yaml"), ",omitempty") == key
	})
}

// Has reports whether the pair's entry has a key.
func (d *Draft) Has(key string) bool { return d.Pairs[0][key] != nil }

// Set changes a key of the pair's entry, or removes it if value is nil. The keys below kafka and reverse_kafka are
// those of that Kafka's entry.
func (d *Draft) Set(value any, path ...string) {
	entry := d.Pairs[0]
	if len(path) > 1 && (path[0] == "kafka" || path[0] == "reverse_kafka") {
		entry, path = d.kafka(path[0]), path[1:]
	}
	for ; len(path) > 1; path = path[1:] {
		if _, is := entry[path[0]].(map[string]any); !is {
			entry[path[0]] = map[string]any{}
		}
		entry = entry[path[0]].(map[string]any)
	}
	entry[path[0]] = value
	if value == nil {
		delete(entry, path[0])
	}
}

// kafka returns the entry that a key of the pair names, which may be a new one.
func (d *Draft) kafka(key string) map[string]any {
	name, _ := d.Pairs[0][key].(string)
	if name == "" || key != "kafka" && name == d.Pairs[0]["kafka"] {
		name, d.Pairs[0][key] = key, key
	}
	if i := slices.IndexFunc(d.Kafka, func(k map[string]any) bool { return k["name"] == name }); i >= 0 {
		return d.Kafka[i]
	}
	d.Kafka = append(d.Kafka, map[string]any{"name": name})
	return d.Kafka[len(d.Kafka)-1]
}

// SetText is Set for KEY=VALUE, where dots separate the keys and the value is YAML. Its error never has the value,
// which may be a secret by mistake.
func (d *Draft) SetText(text string) error {
	key, text, has := strings.Cut(text, "=")
	path, value := strings.Split(key, "."), any(text)
	switch number, _ := strconv.Atoi(text); {
	case !has:
		return errors.New("want KEY=VALUE, or KEY= for the default")
	case !isPairKey(path[0]) || key == "from" || key == "to":
		return fmt.Errorf("%q is no setting of a pair: see docs/reference/links-file.md#pairs", path[0])
	case text == "":
		value = nil
		if key == "witness" {
			d.Set(nil, "max_loss")
		}
	case text == "true" || text == "false" || text == strconv.Itoa(number):
		value = json.RawMessage(text)
	case text[0] == '{' || text[0] == '[':
		raw, err := yamltext.TextToJSON(text, "system_roots")
		if err != nil || json.Unmarshal(raw, &value) != nil {
			return fmt.Errorf("the value of %s is not valid YAML: write {key: value} or [a, b]", key)
		}
	}
	d.Set(value, path...)
	return nil
}

// File checks the draft. Errors name the keys as Set takes them.
func (d *Draft) File() (*links.File, error) {
	text, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	f, err := links.Parse("the pair's settings", text)
	all := []error{err}
	if joined, is := err.(interface{ Unwrap() []error }); is {
		all = joined.Unwrap()
	}
	for _, one := range all {
		if e, is := errors.AsType[*links.Error](one); is {
			e.Line, e.Field = 0, strings.NewReplacer("pairs[0].", "", "kafka[0]", "kafka").Replace(e.Field)
		}
	}
	return f, err
}
