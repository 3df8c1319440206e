package embedded

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ThrottleFetches makes the brokers behave as under a consumer quota until a time: they answer one
// fetch per interval, and all others with no records and a throttle time.
func (k *Kafka) ThrottleFetches(interval time.Duration, until time.Time) {
	var next time.Time // of the cluster's goroutine
	k.Cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		now := time.Now()
		if now.After(until) {
			k.Cluster.DropControl()
			return nil, nil, false
		}
		k.Cluster.KeepControl()
		if now.After(next) {
			next = now.Add(interval)
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.FetchResponse)
		response.ThrottleMillis = int32(next.Sub(now).Milliseconds()) + 1
		return response, nil, true
	})
}
