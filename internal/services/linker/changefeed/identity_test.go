package changefeed

import (
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

func TestPublisher(t *testing.T) {
	codec, err := NewCodec(&links.FeedConfig{Name: "changes", Cluster: "east", Table: "users"})
	if err != nil {
		t.Fatal(err)
	}
	event := func(cluster string, generation int) []byte {
		return fmt.Appendf(nil, `{"source":{"connector":"pegasus","name":"changes","db":%q,"table":"users","generation":%d}}`, cluster, generation)
	}
	for name, c := range map[string]struct {
		message kafka.Message
		want    Publisher
	}{
		"its header":                {kafka.Message{Source: stream.PartitionOf{Cluster: 1, Table: 7}}, ThisFeed},
		"another table's header":    {kafka.Message{Source: stream.PartitionOf{Cluster: 1, Table: 8}, Value: event("east", 100)}, OtherTable},
		"from before the upgrade":   {kafka.Message{Value: event("east", 100)}, Unattributed},
		"of a copied links file":    {kafka.Message{Value: event("east", 99)}, UnknownFeed},
		"of the same second":        {kafka.Message{Value: event("west", 100)}, UnknownFeed},
		"a tombstone":               {kafka.Message{}, UnknownFeed},
		"a resolved timestamp":      {kafka.Message{Key: []byte(resolvedKey + "0}"), Value: []byte("{}")}, UnknownFeed},
		"from no feed of any table": {kafka.Message{Value: []byte("garbage")}, ThisFeed},
	} {
		if got := codec.Publisher(&c.message, &Identity{Cluster: 1, Table: 7, Unnamed: 100}); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
