package linkplan

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/links"
)

// tooNew says why a cluster cannot take a link's Kafka settings yet, "" if it can.
func tooNew(s *site, part *links.Part) string {
	needs := part.Publish != nil && part.Publish.Config.Kafka.NeedsVersion2() ||
		part.Receive != nil && part.Receive.Kafka.NeedsVersion2()
	if !needs || s.info.ClusterVersion.OrFirst() >= metaapi.Version2 {
		return ""
	}
	return fmt.Sprintf("system_roots, GSSAPI and OAUTHBEARER need cluster version %d at %s: "+
		"upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version2, s.cluster.Name)
}

func (p *Planner) checkReader(ctx context.Context, out *Plan, s *site, part *links.Part) {
	if p.opts.CheckReader == nil {
		return
	}
	for _, text := range p.opts.CheckReader(ctx, part.Receive, links.ConsumerGroup(s.cluster.Name, part.Link.Name)) {
		out.note(part.Link.Name, "%s", text)
	}
}

// readerTimeout bounds the check of one target's ACLs.
const readerTimeout = 5 * time.Second

// CheckReader is an Options.CheckReader that asks the brokers from this machine. It is silent if
// it cannot: the check of the source's topic reports that.
func CheckReader(ctx context.Context, c *links.InboundConfig, group string) (warnings []string) {
	if c.Kafka.Readable() != nil {
		return nil
	}
	client, err := kafka.Open(c.Kafka, c.Topic)
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, readerTimeout)
	defer cancel()
	found, _ := client.CheckReader(ctx, group)
	for _, f := range found {
		warnings = append(warnings, fmt.Sprintf("topic %s: %s", c.Topic, f))
	}
	return warnings
}
