package linkplan

import (
	"context"
	"errors"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// witnessTimeout bounds the request for a witness's ID.
const witnessTimeout = 3 * time.Second

// WitnessID is an Options.WitnessID that asks from this machine. The ID is public, so of the nodes'
// credentials only the CA is needed.
func WitnessID(ctx context.Context, w *links.Witness) (string, error) {
	c := w.AsCluster()
	c.Token = links.Secret{}
	c.TLS.CertFile = ""
	c.TLS.KeyFile = ""
	answer, err := direct.To(c).Control(witnessTimeout).Witness(ctx, nil)
	if err == nil && answer.ID == "" {
		err = errors.New("it is no witness")
	}
	return answer.ID, err
}

type witnessID struct {
	id  string
	err error
}

// witness enrols a link's witness: both clusters store its ID. If it does not answer, the ID stays.
func (p *Planner) witness(ctx context.Context, out *Plan, s, remote *site, part *links.Part, old admin.Link) *admin.LinkWitness {
	x, w := part.Link, p.opts.File.Witness(part.Link)
	if (w != nil || x.Group != "") && s.info.ClusterVersion.OrFirst() < metaapi.Version3 {
		out.fail(x.Name, "witness and group need cluster version %d at %s: upgrade all nodes, then run pegasus cluster upgrade finalize",
			metaapi.Version3, s.cluster.Name)
	}
	if w == nil {
		if old.Witness != nil && remote.err != nil && old.TableRole == nil { // a later release refuses it
			out.Confirm = append(out.Confirm, Finding{Link: x.Name, What: "remove the witness while cluster " + remote.cluster.Name +
				" does not answer: if both are running, a failover here leaves TWO WRITERS"})
		}
		return nil
	}
	asked, known := p.witnesses[w.Name]
	if !known {
		asked.err = errors.ErrUnsupported
		if p.opts.WitnessID != nil {
			asked.id, asked.err = p.opts.WitnessID(ctx, w)
		}
		p.witnesses[w.Name] = asked
	}
	switch {
	case asked.err != nil && old.Witness != nil && old.Witness.Name == w.Name:
		asked.id = old.Witness.ID
		out.note(x.Name, "witness %s at %s does not answer, and stays enrolled as it is: %v", w.Name, w.Address, asked.err)
	case asked.err != nil:
		out.fail(x.Name, "witness %s at %s must answer this machine to be enrolled: %v", w.Name, w.Address, asked.err)
	case old.Witness != nil && old.Witness.ID != asked.id && remote.err != nil:
		out.note(x.Name, "the new witness takes part in nothing until the file is applied at cluster %s too", remote.cluster.Name)
	}
	return witnessPart(w, asked.id, s.cluster.Name, x)
}
