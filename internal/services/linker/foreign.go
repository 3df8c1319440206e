package linker

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/closing"
)

// Topics are named after clusters, so a cluster with the same name, such as a staging copy, may publish to a
// link's topic. A plan refuses that. If it happens all the same, readers pass over those records. No record
// names its cluster's UUID, so theirs look like a new generation of the source's stream, or like a rebuilt source.

const (
	// stopWithin is how long a partition takes to stop publishing a stream that was removed or replaced.
	stopWithin = 5 * time.Second
	// quietAfter exceeds the time between the records of an idle source.
	quietAfter = closing.StandbyEvery + 2*time.Second
	// askSourceEvery is for how long a source's answer about its generation counts.
	askSourceEvery = 2 * time.Second
	// warnOfForeignEvery bounds the warnings of one reader.
	warnOfForeignEvery = 10 * time.Minute
)

// outlasted reports whether a source has continued its stream, up to a closed timestamp, after another generation
// began. That one is then not the source's. A generation is the time at which its stream began, or a later one.
func outlasted(generation uint32, closed hlc.Timestamp) bool {
	return closed.Time().After(time.Unix(int64(generation), 0).Add(stopWithin))
}

// foreignJudge tells the records of other clusters from those of a source that has begun a new stream. It is for
// one goroutine.
type foreignJudge struct {
	// continues asks the source whether it still publishes the stream that is being read.
	continues func(context.Context) (bool, error)
	// closed returns the newest closed timestamp that the target has of that stream, 0 if it is unknown.
	closed func(context.Context) hlc.Timestamp
	log    *slog.Logger

	foreign       func(generation uint32) bool // by the last answer
	until, warned time.Time
}

// IsForeign is kafka.SourceOptions.Foreign. A record of the source that is passed over by an outdated answer does no
// harm: it could only cause a resync, and the next one does that.
func (j *foreignJudge) IsForeign(ctx context.Context, generation uint32) bool {
	if began := time.Now(); !began.Before(j.until) {
		continues, err := j.continues(ctx)
		j.foreign = func(uint32) bool { return continues }
		if err != nil { // a backlog must be applied even if its source is gone
			closed := j.closed(ctx)
			j.foreign = func(generation uint32) bool { return outlasted(generation, closed) }
		}
		j.until = time.Now().Add(max(askSourceEvery, 4*time.Since(began))) // the stream waits for a silent source
	}
	foreign := j.foreign(generation)
	if foreign && time.Since(j.warned) > warnOfForeignEvery {
		j.warned = time.Now()
		j.log.Warn("the link's topic has records of another cluster, which are ignored: give that cluster another name or another Kafka",
			"generation", generation)
	}
	return foreign
}

// checkTopicUnused fails if another cluster publishes to a topic. A cluster that was rebuilt finds only the old
// records of its predecessor. publishes reports whether this cluster publishes to a topic.
func checkTopicUnused(ctx context.Context, c *links.StreamConfig, cluster string, publishes func(topic string) bool) error {
	if publishes(c.Topic) {
		return nil
	}
	client, err := kafka.Open(c.Kafka, c.Topic)
	if err != nil {
		return nil // the check of the topic's settings reports that
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*(stopWithin+quietAfter))
	defer cancel()
	grows, _ := client.Grows(ctx, stopWithin, quietAfter) // a topic that is missing is unused
	if !grows || publishes(c.Topic) {
		return nil
	}
	return errcode.Errorf(errcode.TopicInUse, "another cluster publishes to topic %s of Kafka %s, and may also be named %s, as in a staging copy: "+
		"use another Kafka, other cluster names, or in a single link another topic. If this cluster replaces that one, stop that one first",
		c.Topic, c.Kafka.Name, cluster)
}

// Publishes reports whether a table of this cluster publishes to a topic, at any Kafka.
func (l *Linker) Publishes(topic string) bool {
	for _, t := range l.Tables() {
		for _, s := range t.Streams {
			if strings.HasSuffix(s.Name, "/"+topic) {
				return true
			}
		}
	}
	return false
}
