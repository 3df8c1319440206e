package linkplan

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

const pairFile = `
clusters: [{name: paris, id: 1, meta: ["p:1"]}, {name: rome, id: 2, meta: ["r:1"]}]
kafka: [{name: south, brokers: ["s:1"], at: rome}, {name: north, brokers: ["n:1"]}]
witnesses: [{name: third, address: "w:1"}]
pairs:
  - {name: eu, from: paris, to: rome, kafka: south, reverse_kafka: north, witness: third, exclude: [007, tmp*],
     retain_time: 2d, batch_bytes: 2MiB, backup_to: {rome: "file:///b&c"}}
feeds: [{name: f, table: t, from: paris, kafka: north, format: flat, resolved: 10s}]
`

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func pairAt(site string) (*PairConfig, *admin.PairPart) {
	f := must(links.Parse("links.yaml", []byte(pairFile)))
	c := &PairConfig{File: f, Entry: &f.Pairs[0], site: site, witnessID: "id"}
	return c, must(c.part(must(c.sample())))
}

func TestExpanderMakesTheLinksOfThePlan(t *testing.T) {
	c, part := pairAt("rome")
	if stored := must(ParsePair(part)); !reflect.DeepEqual(stored.Entry, c.Entry) || !reflect.DeepEqual(stored.File.Kafka, c.File.Kafka) {
		t.Fatalf("stored as %s", part.Config)
	}
	for _, from := range []string{"paris", "rome"} {
		q := pairing.LinkOrder{Name: "t-2", Table: "t", Route: admin.LinkRouting{From: from}, PeerTable: admin.TableCopy{ID: 7, Name: "u", Partitions: 4}}
		k := must(Expander{}.Link(part, q, nil))
		if in := received(&k); k.Table != "t" || k.Stream.Name != "kafka/north/pegasus.rome.t-2" || in.Kafka.Name != "south" ||
			in.SourceTable != "u" || (k.ReadOnly == "") != (from == "rome") || k.RoleMS == 0 || k.Witness.ID != "id" || k.Group != "eu" {
			t.Errorf("from %s: %s", from, must(json.Marshal(k)))
		}
		q.PeerTable.Partitions, q.PeerTable.OriginalPartitions = 8, 4
		if again := must(c.link(q, &k)); !reflect.DeepEqual(again, k) {
			t.Errorf("a plan after a split changes %v", Differences(k, again))
		}
	}
}

func TestCopiedFeedHasItsOwnTopic(t *testing.T) {
	c, paris := pairAt("paris")
	_, rome := pairAt("rome")
	var refusal error
	e, x := Expander{CheckStream: func(json.RawMessage) error { return refusal }}, &c.File.Feeds[0]
	feed := must(feedPart(x, c.File.FeedConfig(x, 8)))
	copied := must(e.Feed(rome, feed, 4, nil))
	if to := must(links.ParseFeedConfig(copied.Stream.Config)); to.Topic != "pegasus.feed.f.rome" || to.ResolvedTopic != to.Topic+".resolved" ||
		to.Partitions != 4 || to.Cluster != "rome" {
		t.Errorf("copied as %s", copied.Stream.Config)
	}
	if back := must(e.Feed(paris, copied, 16, &feed)); !reflect.DeepEqual(back, feed) {
		t.Errorf("the way back changes %v", Differences(feed, back))
	}
	refusal = errors.New("not allowed")
	if _, err := e.Feed(rome, feed, 4, nil); err != refusal {
		t.Errorf("got %v, want the refusal of the allow-lists", err)
	}
}

func TestManyLinksFitTheAPI(t *testing.T) {
	set, sent := admin.LinkSet{Pair: new(admin.PairPart)}, 0
	for range 1000 {
		set.Links = append(set.Links, admin.LinkPart{ReadOnly: strings.Repeat("x", 4000)})
	}
	for _, batch := range batches(set) {
		if sent += len(batch.Links); len(must(json.Marshal(batch))) > routes.MaxBodyBytes || batch.Pair == nil {
			t.Errorf("a request with %d links is too large, or lacks the pair", len(batch.Links))
		}
	}
	if sent != len(set.Links) {
		t.Errorf("sent %d links", sent)
	}
}

func TestDraftChangesOnlyWhatIsSet(t *testing.T) {
	c, part := pairAt("rome")
	d := must(StoredDraft(part))
	for _, text := range []string{"witness=", "min_in_sync=1", "kafka.tls.system_roots=true", "kafka.sasl={mechanism: PLAIN, user: 007, password: {env: P}}"} {
		if err := d.SetText(text); err != nil {
			t.Fatal(err)
		}
	}
	south := &c.File.Kafka[0]
	c.Entry.Witness, c.Entry.MinInSync, south.TLS.SystemRoots = "", 1, true
	south.SASL = links.SASL{Mechanism: links.Plain, User: "007", Password: links.Secret{Env: "P"}}
	if f := must(d.File()); !reflect.DeepEqual(f.Pairs, c.File.Pairs) || !reflect.DeepEqual(f.Kafka, c.File.Kafka) {
		t.Errorf("got %+v", f)
	}
}

func TestBackupHasThePairInPlaceOfItsLinks(t *testing.T) {
	c, part := pairAt("rome")
	text := must(FileOf(admin.Info{ID: 2}, &admin.Pair{PairPart: *part}, []admin.Link{{Pair: "eu"}}, []admin.Remote{{Name: "paris", ID: 1, Meta: []string{"p:1"}}}))
	if f := must(links.Parse("backup", text)); !reflect.DeepEqual(f.Pairs, c.File.Pairs) || len(f.Links) > 0 {
		t.Errorf("got %s", text)
	}
}

func TestBackupOfAPairWithATokenLinkCanBeRead(t *testing.T) {
	c, _ := pairAt("rome")
	for i := range c.File.Clusters {
		c.File.Clusters[i].NodeCA = string(must(pki.NewAuthority(c.File.Clusters[i].Name, time.Hour)).PEM().Cert)
	}
	part := must(c.part(must(c.sample())))
	oslo := links.Cluster{Name: "oslo", ID: 3, Meta: []string{"o:1"}, Secured: true, TLS: links.TLS{CAFile: "/ca"}, Token: links.Secret{File: "/token"}}
	copied := admin.Link{LinkPart: admin.LinkPart{Remote: "oslo", Spec: []byte(`{"name":"x","table":"tmp_x","from":"rome","to":"oslo","kafka":"south"}`)}}
	text := must(FileOf(admin.Info{ID: 2}, &admin.Pair{PairPart: *part}, []admin.Link{copied}, []admin.Remote{c.Cluster("paris").Remote(), oslo.Remote()}))
	if _, err := links.Parse("backup", text); err != nil {
		t.Error(err)
	}
}

func TestFeedThatWasAddedAtTheOtherSiteHasTheTopicsOfItsFile(t *testing.T) {
	c, paris := pairAt("paris")
	x := c.File.Feeds[0]
	want, spec := must(feedPart(&x, c.File.FeedConfig(&x, 8))), x
	x.From, x.Topic, x.ResolvedTopic = "rome", x.Topic+".rome", copiedResolvedTopic(x.Topic, x.ResolvedTopic, ".rome")
	atRome := must(feedPart(&x, c.File.FeedConfig(&x, 8)))
	spec.Topic, spec.ResolvedTopic = x.Topic, x.ResolvedTopic
	atRome.Spec = must(spec.Spec())
	e := Expander{CheckStream: func(json.RawMessage) error { return nil }}
	if got := must(e.Feed(paris, atRome, 8, nil)); !reflect.DeepEqual(got, want) {
		t.Errorf("it differs from the file: %v", Differences(want, got))
	}
}
