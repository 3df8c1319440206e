package linker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
)

// splitLinksTimeout bounds one request to a control plane, and the growth of one topic.
const splitLinksTimeout = 10 * time.Second

// CheckSplit returns the reason why the table's links do not allow a split now, or nil.
func CheckSplit(ctx context.Context, node *pki.Node, own func(timeout time.Duration) *admin.HTTP, table metaapi.Table) error {
	if !table.Linked {
		return nil
	}
	control := own(splitLinksTimeout)
	list, err := control.Links(ctx)
	if err != nil {
		return fmt.Errorf("read the links of table %s: %w", table.Name, err)
	}
	remotes, err := control.Remotes(ctx)
	if err != nil {
		return fmt.Errorf("read the remote clusters: %w", err)
	}
	for _, k := range list {
		i := slices.IndexFunc(remotes, func(r admin.Remote) bool { return r.ID == k.RemoteID })
		if k.TableID != table.ID || i < 0 {
			continue
		}
		if err := checkLinkForSplit(ctx, node, &k, remotes[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkLinkForSplit asks both sources and targets: either one reads this table's partition headers.
func checkLinkForSplit(ctx context.Context, node *pki.Node, k *admin.Link, remote admin.Remote) error {
	switch {
	case k.SiteRole() == admin.RoleDraining:
		return fmt.Errorf("a switchover of link %s is in progress: wait for it, or finish it with pegasus site switch --link %[1]s", k.Name)
	case k.PeerIsLost(): // it may never answer again, and an old release would stop at the split record
		return nil
	}
	reach, err := direct.Reach(remote, direct.Access{Node: node})
	if err != nil {
		return err
	}
	info, err := reach.Control(splitLinksTimeout).Info(ctx)
	if err != nil {
		return fmt.Errorf("link %s: cannot check that cluster %s supports splits: %w. Start it, fail over from it, or remove the link",
			k.Name, remote.Name, err)
	}
	if v := info.ClusterVersion.OrFirst(); v < metaapi.Version2 {
		return fmt.Errorf("link %s: cluster %s is at version %d, and a split needs version %d at both ends: upgrade it, "+
			"then run pegasus cluster upgrade finalize --meta %s", k.Name, remote.Name, v, metaapi.Version2, strings.Join(remote.Meta, ","))
	}
	return nil
}

// GrowTopics gives every topic that the table publishes to at least count partitions.
func GrowTopics(ctx context.Context, table metaapi.Table, count int32) (err error) {
	for _, s := range table.Streams {
		if isOfLink(s) { // a feed keeps its partition count
			err = errors.Join(err, growTopic(ctx, &s, int(count)))
		}
	}
	return err
}

func growTopic(ctx context.Context, s *metaapi.Stream, count int) error {
	config, err := links.ParseStreamConfig(s.Config)
	if err != nil {
		return fmt.Errorf("stream %s: %w", s.Name, err)
	}
	client, err := kafka.Open(config.Kafka, config.Topic)
	if err != nil {
		return fmt.Errorf("stream %s: %w", s.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, splitLinksTimeout)
	defer cancel()
	return errors.Join(client.GrowTopic(ctx, count), client.Close())
}
