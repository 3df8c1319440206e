package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	verifyDifferent = gauge("pegasus_link_verify_different_keys", "Keys that differed when a link with verify_every was last compared in the background. From the leader of the target's control plane only.", "link")
	verifyAge       = gauge("pegasus_link_verify_age_seconds", "Time since a link was last compared in the background; since it was changed where it never was.", "link")
	verifyEvery     = gauge("pegasus_link_verify_every_seconds", "The verify_every of a link.", "link")
)

// Verified is how a link stands that is compared in the background.
type Verified struct {
	Link      string
	Every     time.Duration
	At        time.Time
	Different int // keys
}

// Verifications shows what these comparisons find.
func Verifications(list func() []Verified) prometheus.Collector {
	return collector{
		metrics: []metric{verifyDifferent, verifyAge, verifyEvery},
		collect: func(ch chan<- prometheus.Metric) {
			for _, v := range list() {
				send(ch, verifyDifferent, v.Different, v.Link)
				send(ch, verifyAge, time.Since(v.At).Seconds(), v.Link)
				send(ch, verifyEvery, v.Every.Seconds(), v.Link)
			}
		},
	}
}
