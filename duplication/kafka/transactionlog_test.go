package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/links"
)

func TestRealKafkaWithoutRoomForItsTransactionLog(t *testing.T) {
	k := services.RunKafka(t, services.KafkaOptions{Properties: map[string]string{"transaction.state.log.replication.factor": "3"}})
	found, err := open(t, links.Kafka{Brokers: k.Addresses}, "changes").CheckNew(t.Context(), FeedTopicSpec(&links.FeedConfig{
		Partitions: 1, StreamConfig: links.StreamConfig{ReplicationFactor: 1, MinInSync: 1},
	}))
	if err != nil || !strings.Contains(fmt.Sprint(found), "transaction.state.log.replication.factor is 3") {
		t.Error(found, err)
	}
}
