package clitest

import (
	"context"

	"github.com/pegasuskv/pegasus/internal/admin"
)

func (f *Fake) Feeds(context.Context) ([]admin.Feed, error) { return f.FeedList, nil }

func (f *Fake) Feed(_ context.Context, name string) (admin.Feed, error) {
	for _, feed := range f.FeedList {
		if feed.Name == name {
			return feed, nil
		}
	}
	return admin.Feed{}, &admin.RefusedError{Message: "there is no feed " + name, Status: 404}
}

func (f *Fake) PauseFeed(_ context.Context, name, _, why string) error {
	return f.note("pause feed %s %s", name, why)
}

func (f *Fake) ResumeFeed(_ context.Context, name string) error {
	return f.note("resume feed %s", name)
}

func (f *Fake) ResyncFeed(_ context.Context, name string, q admin.FeedResync) error {
	if q.SolePublisher {
		name += " as the sole publisher"
	}
	return f.note("resync feed %s accepting %d %s", name, q.AcceptLoss, q.Why)
}

func (f *Fake) RemoveFeed(_ context.Context, name string) error {
	return f.note("remove feed %s", name)
}
